"""A client encrypts with the keys in its environment, as the command line does."""

import asyncio
import base64
import sys
import traceback

import pytest

import acta
import acta.testing
from databases import create_outbox, database, execute, with_dbapi
from support import BINARY, run

KEY, OTHER_KEY = (base64.b64encode(letter * 32).decode() for letter in (b"k", b"o"))
MEMBER = "acta.encrypted"
MARKER = "confidential-4711"
PAYLOAD = {"tenant": "north", "card": MARKER}


class Passive(acta.Middleware):
    def enqueue(self, queue, items):
        pass


def echo(card: str) -> str:
    return acta.current_item().step("card", lambda: card)


@pytest.fixture
def keys(queue, monkeypatch):
    """`queue` and its client are older, and so show what is stored."""
    monkeypatch.setenv("ACTA_ENCRYPTION_KEYS", f"{KEY},{OTHER_KEY}")
    monkeypatch.setenv("ACTA_ENCRYPTION_READABLE", "/region, /tenant")


@pytest.mark.parametrize("middleware", [None, [], [Passive()]], ids=["default", "empty", "other"])
def test_a_client_encrypts(keys, queue, middleware):
    with acta.Client(middleware=middleware) as client:
        job = client.queue(queue.name).enqueue(PAYLOAD)
    asyncio.run(acta.AsyncClient(middleware=middleware).queue(queue.name).enqueue(PAYLOAD))
    assert [list(stored.payload) for stored in queue.find()] == [[MEMBER, "tenant"]] * 2
    with acta.Client(middleware=[acta.Encryption(KEY)]) as reader:
        assert reader.job(job.id).payload == PAYLOAD


def test_an_outbox_row_is_encrypted(keys, tmp_path):
    with database("sqlite", tmp_path) as url, acta.Client() as client:
        create_outbox(url)
        with with_dbapi(url) as connection:
            client.queue("q").enqueue_in(connection, PAYLOAD)
        ((stored,),) = execute(url, "SELECT payload FROM acta_outbox")
    assert (MEMBER in stored, MARKER in stored) == (True, False)


@pytest.mark.parametrize("isolation", [False, True])
def test_a_worker_decrypts_and_encrypts(keys, client, queue, isolation):
    worker = acta.Worker(acta.Client().queue(queue.name), middleware=[Passive()], isolation=isolation)
    task = worker.task(echo)
    job = task.enqueue(MARKER)
    worker.run(wait=0)
    assert task.result(job.id, 0) == MARKER
    assert MARKER not in str(client.job(job.id).raw)


def test_the_middleware_replaces_the_environment(keys, queue):
    with acta.Client(middleware=[acta.Encryption(OTHER_KEY)]) as client:
        job = client.queue(queue.name).enqueue(PAYLOAD)
        assert client.job(job.id).payload == PAYLOAD
    assert [list(stored.payload) for stored in queue.find()] == [[MEMBER]]


def test_encryption_can_be_turned_off(keys, queue):
    with acta.Client(encrypt=False, middleware=[Passive()]) as client:
        acta.Worker(client.queue(queue.name)).task(echo).enqueue(MARKER)
    assert [stored.payload for stored in queue.find()] == [{"card": MARKER}]
    with pytest.raises(ValueError, match="remove one of them"):
        acta.Client(encrypt=False, middleware=[acta.Encryption(KEY)])
    with pytest.raises(TypeError, match="encrypt must be"):
        acta.Client(encrypt=None)


@pytest.mark.parametrize("encrypt", [True, False])
def test_a_private_server_follows_its_client(keys, tmp_path, monkeypatch, encrypt):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(BINARY))
    url = f"sqlite:{tmp_path / 'acta.db'}"
    with acta.Client(url, encrypt=encrypt) as writer, acta.Client(url, encrypt=False) as reader:
        job = writer.queue("q").enqueue(PAYLOAD)
        assert (MEMBER in reader.job(job.id).payload) == encrypt


@pytest.mark.parametrize(
    "variables",
    [{"KEYS": ""}, {"KEYS": f"{KEY},short"}, {"READABLE": "/tenant"}, {"KEYS": KEY, "READABLE": "tenant"}],
    ids=["empty", "invalid", "no keys", "invalid pointer"],
)
def test_a_faulty_setting_is_refused(monkeypatch, variables):
    for name in variables:
        monkeypatch.setenv(f"ACTA_ENCRYPTION_{name}", variables[name])
    del variables
    with pytest.raises(ValueError, match=r"ACTA_ENCRYPTION_KEYS.*encrypt=False") as refusal:
        acta.Client()
    assert KEY not in "".join(traceback.TracebackException.from_exception(refusal.value, capture_locals=True).format())
    acta.Client(encrypt=False)


WITHOUT_THE_PACKAGE = """
import sys
sys.modules["cryptography"] = None
import acta

acta.Client(encrypt=False)
try:
    acta.Client()
except ImportError as error:
    print(error)
"""


def test_a_client_without_the_package_is_refused(keys):
    printed = run(sys.executable, "-c", WITHOUT_THE_PACKAGE)
    assert all(part in printed for part in ("ACTA_ENCRYPTION_KEYS", "acta-client[encryption]", "encrypt=False"))


def test_a_client_that_is_older_than_the_keys_stores_nothing(keys, client, queue):
    for store in (
        lambda: queue.enqueue(MARKER),
        lambda: queue.schedule("daily", "@daily", {"payload": MARKER}),
        lambda: acta.Worker(queue).task(echo).enqueue(MARKER),
        lambda: client.signal("order-7", "paid", MARKER),
    ):
        with pytest.raises(acta.ActaError, match="ACTA_ENCRYPTION_KEYS was set after this client was created"):
            store()


def test_the_kits_client_encrypts_and_reads(keys, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(BINARY))
    with acta.testing.Server() as server, server._connect() as client:
        worker = acta.Worker(client.queue("q"))
        task = worker.task(echo)
        job = task.enqueue(MARKER)
        server.assert_enqueued(task, {"card": MARKER})
        assert server.driver(worker).finish(job.id).output == MARKER
        assert MARKER not in str(acta.Client(server.url, encrypt=False).job(job.id).raw)
