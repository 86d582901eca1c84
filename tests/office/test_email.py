"""`serve` sends alerts and finished imports to a real mail server."""

import json
from contextlib import ExitStack, closing

import pytest

from support import Server, wait_for

from .ledger import QUEUE
from .smtp import HOST, PASSWORD, USER, MailServer, tls_context

# Without a setting, the security is STARTTLS.
SECURE = {"security": None, "user": USER, "password_env": "MAIL_PASSWORD", "ca_file": "ca.pem"}
ALERT = "Queue paused: invoices"


@pytest.fixture
def mail():
    with closing(MailServer()) as server:
        yield server


@pytest.fixture
def configure(ledger, mail):
    ledger.options["env"] |= {"MAIL_PASSWORD": PASSWORD, "OLD_PASSWORD": "expired"}
    defaults = {"name": "office", "from": "Acta <acta@example.com>", "to": ["ops@example.com"]}
    defaults |= {"host": HOST, "port": mail.port, "security": "none", "alerts": ["queue-paused"], "delay": "0s"}

    def configure(settings):
        lines = [f"{name} = {json.dumps(value)}" for name, value in (defaults | settings).items() if value is not None]
        ledger.write("orchestrator.toml", "\n".join(["[[email]]", *lines]))

    return configure


@pytest.fixture
def serve(ledger, configure):
    """Starts a server on a ledger that has an alert: its queue is paused, with an import of two items."""
    ledger.add(ledger.write("Rechnungen März 請求書.csv", "key,amount\nA-1,10\nA-2,20\n"))
    ledger.run("queues", "pause", QUEUE)
    with ExitStack() as servers:

        def serve(**settings):
            configure(settings)
            servers.enter_context(closing(Server(ledger.root, maintenance=True, **ledger.options)))

        yield serve


def deliveries(ledger):
    return [job for job in ledger.jobs() if job.get("name", "").startswith("webhook-office")]


def first_failure(ledger):
    def failures():
        return [job["exception"] for job in deliveries(ledger) if "exception" in job]

    return wait_for("a failed delivery", failures, interval_s=0.3)[0]


def test_an_alert_is_sent_when_it_starts_and_when_it_ends(ledger, mail, serve):
    mail.start()
    serve(server_url="https://acta.example.com/")
    (start,) = mail.wait_for(1)
    assert (start["From"], start["To"], start["Subject"]) == ("Acta <acta@example.com>", "ops@example.com", ALERT)
    assert start["Auto-Submitted"] == "auto-generated"
    assert start.get_content().strip().splitlines() == [
        "It holds 2 unfinished jobs.",
        "",
        "https://acta.example.com/ui",
    ]
    ledger.run("queues", "resume", QUEUE)
    _, end = mail.wait_for(2)
    assert end["Subject"] == f"Resolved: {ALERT}"
    assert end["Message-ID"] != start["Message-ID"]


def test_two_servers_send_one_message_for_each_finished_import(ledger, mail, serve):
    mail.start()
    for _ in range(2):
        serve(server_url="https://acta.example.com")
    mail.wait_for(1)
    ledger.run("queues", "resume", QUEUE)
    ledger.work(successes=1, failures=1)
    (message,) = [message for message in mail.wait_for(3) if message["Subject"].startswith("Import")]
    assert message["Subject"] == "Import finished with failures: Rechnungen März 請求書.csv"
    assert message.envelope.content.isascii()
    assert "2 items in transactions/invoices, sent by clerk: 1 succeeded, 1 failed." in message.get_content()
    assert f"https://acta.example.com/ui/imports/{ledger.last_import()}" in message.get_content()

    # Each of these takes a further round, in which a server could repeat a message.
    for count, name in enumerate(["april.csv", "may.csv"], 4):
        ledger.add(ledger.write(name, f"key,amount\n{name},10\n"))
        ledger.work(successes=1)
        assert mail.wait_for(count)[-1]["Subject"] == f"Import finished: {name}"
    assert len(deliveries(ledger)) == len(mail.messages) == 5


def test_starttls_with_a_password_and_a_private_authority(ledger, mail, serve):
    mail.start(tls_context=tls_context(ledger.folder), require_starttls=True, auth_required=True)
    serve(**SECURE)
    assert mail.wait_for(1)[0]["Subject"] == ALERT
    assert mail.logins == [(USER, PASSWORD)]


def test_tls_from_the_first_byte(ledger, mail, serve):
    # aiosmtpd counts only STARTTLS as TLS.
    mail.start(ssl_context=tls_context(ledger.folder), auth_require_tls=False)
    serve(**SECURE | {"security": "tls"})
    assert mail.wait_for(1)[0]["Subject"] == ALERT
    assert mail.logins == [(USER, PASSWORD)]


def test_a_server_without_starttls_gets_nothing(ledger, mail, serve):
    mail.start(auth_require_tls=False)
    serve(**SECURE | {"ca_file": None})
    assert "STARTTLS" in first_failure(ledger)["message"]
    assert (mail.messages, mail.logins) == ([], [])


def test_a_server_with_an_unknown_authority_gets_nothing(ledger, mail, serve):
    mail.start(tls_context=tls_context(ledger.folder))
    serve(**SECURE | {"ca_file": None})
    assert "certificate" in first_failure(ledger)["message"]
    assert (mail.messages, mail.logins) == ([], [])


def test_a_wrong_password_is_recorded_as_the_cause(ledger, mail, serve):
    mail.start(tls_context=tls_context(ledger.folder), auth_required=True)
    serve(**SECURE | {"password_env": "OLD_PASSWORD"})
    assert first_failure(ledger)["code"] == "smtp-535"
    assert mail.messages == []


def test_a_stale_password_is_tried_once_for_all_messages_and_their_retries(ledger, mail, serve):
    mail.start(tls_context=tls_context(ledger.folder), auth_required=True)
    serve(**SECURE | {"password_env": "OLD_PASSWORD", "to": [f"{name}@example.com" for name in "abc"]})

    def failed_twice():
        return sum(int(job["attempts"].text) > 1 and job["status"] != "in-progress" for job in deliveries(ledger)) == 3

    wait_for("a retry of each message", failed_twice, interval_s=0.3)
    assert mail.logins == [(USER, "expired")]


def test_the_servers_own_certificate_can_be_the_trusted_one(ledger, mail, serve):
    mail.start(tls_context=tls_context(ledger.folder, is_self_signed=True), auth_required=True)
    serve(**SECURE)
    assert mail.wait_for(1)[0]["Subject"] == ALERT


@pytest.mark.parametrize("fault", ["authority", "name"])
def test_a_certificate_that_the_ca_file_does_not_cover_gets_no_password(ledger, mail, serve, fault):
    mail.start(tls_context=tls_context(ledger.folder, address="127.0.0.2" if fault == "name" else HOST))
    if fault == "authority":
        tls_context(ledger.folder)
    serve(**SECURE)
    assert "certificate" in first_failure(ledger)["message"]
    assert (mail.messages, mail.logins) == ([], [])


def test_a_slow_acknowledgement_sends_no_second_message(ledger, mail, serve):
    mail.delay_s = 18
    mail.start()
    serve()
    done = wait_for("the delivery", lambda: [job for job in deliveries(ledger) if "finishedAt" in job], interval_s=1)
    assert ("exception" in done[0], len(mail.messages)) == (False, 1)


def test_a_message_waits_for_a_mail_server_that_is_down(ledger, mail, serve):
    serve()
    assert first_failure(ledger)["code"] == "unreachable"
    ledger.run("queues", "resume", QUEUE)
    mail.start()
    assert [message["Subject"] for message in mail.wait_for(2)] == [ALERT, f"Resolved: {ALERT}"]


def test_a_refused_address_does_not_hold_up_another(ledger, mail, serve):
    mail.refused.add("gone@example.com")
    mail.start()
    serve(to=["gone@example.com", "ops@example.com"])
    failure = first_failure(ledger)
    assert failure["code"] == "smtp-550"
    assert "gone@example.com" in failure["message"]
    ledger.run("queues", "resume", QUEUE)
    received = [(message.envelope.rcpt_tos, message["Subject"]) for message in mail.wait_for(2)]
    assert received == [(["ops@example.com"], ALERT), (["ops@example.com"], f"Resolved: {ALERT}")]


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"to": []}, "to must list 1 to 20 addresses"),
        ({"to": ["a@example.com, b@example.com"]}, "is not one address"),
        ({"from": "acta"}, '"acta" is not one address'),
        ({"from": None}, "`from`"),
        ({"host": f"smtp://{HOST}"}, "host must be like"),
        ({"security": "ssl"}, "starttls"),
        ({"alerts": ["paused"]}, "queue-paused"),
        ({"password": PASSWORD}, "password_env"),
        (SECURE | {"security": "none"}, "a password needs security"),
        (SECURE | {"ca_file": "missing.pem"}, "missing.pem"),
        ({"security": None, "user": USER}, "set both user and password_env"),
        ({"security": None, "user": USER, "password_env": "UNSET"}, "UNSET is not set"),
        ({"security": None, "user": USER, "password_env": PASSWORD}, "that password_env names is not set"),
    ],
)
def test_bad_settings_stop_the_server_with_their_cause(ledger, configure, settings, cause):
    configure(settings)
    error = ledger.run("serve", f"--listen={HOST}:0", status=2).stderr
    assert "orchestrator.toml" in error
    assert cause in error
    assert PASSWORD not in error
