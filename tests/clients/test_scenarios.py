"""One list of scenarios, which each language plays on a real ledger. Its side of them is app.py, app.mjs or app.rs."""

import json
import signal
import socket
import subprocess
from contextlib import closing
from itertools import permutations

import pytest
from stage import PLAYERS, PROGRAMS, QUEUE, Stage, play_relay

from databases import PostgresServer, create_outbox, database, execute
from support import TIMEOUT, Server, eventually, run
from support.clocks import expire_lease
from support.proxy import Proxy

LARGE = 2**64 + 1

each_player = pytest.mark.parametrize("language", PLAYERS)
each_pair = pytest.mark.parametrize(("language", "other"), list(permutations(PLAYERS, 2)))
# Each language plays each of the two parts.
each_part = pytest.mark.parametrize(("language", "other"), [*permutations(PROGRAMS), ("rust", "rust")])


@each_pair
def test_a_job_is_worked_in_the_other_language(stage, language, other):
    stage.start(other, "work")
    assert stage.client.result(stage.call(language, "enqueue"), TIMEOUT) == {"payload": LARGE, "by": other}


@each_pair
def test_the_runs_of_a_job_alternate_between_the_languages(stage, language, other):
    play_relay(stage, [lambda: stage.call(language, "drain"), lambda: stage.call(other, "drain")] * 3)


@each_player
def test_attachments(stage, language):
    job = stage.queue.enqueue(name="stamp", attachments={"invoice.txt": b"total: 120"})
    stage.call(language, "drain")
    assert stage.client.read_attachment(job.id, "stamped.txt") == b"TOTAL: 120"


@each_player
def test_restart(stage, language):
    job = stage.queue.enqueue(name="charge")
    stage.start(language, "work", url=stage.server.url)
    stage.wait_for("waiting")
    stage.server.close()
    stage.let_go()
    producer = stage.start(language, "enqueue", url=stage.server.url)
    with socket.create_server(("127.0.0.1", stage.server.port)) as stand_in:
        stand_in.settimeout(TIMEOUT)
        for _ in range(8):  # Until the clients have tried several times.
            stand_in.accept()[0].close()
    stage.server.start()
    assert (stage.ended(job).output, stage.ended(job).raw["fence"]) == (LARGE, 1)
    assert stage.client.result(json.loads(producer.stdout.read()), TIMEOUT)["payload"] == LARGE


@each_player
def test_lost_responses(stage, stack, language):
    gateway, lost = stack.enter_context(closing(Proxy(stage.server.url))), set()

    def drops_the_first_of_its_kind(exchange):
        is_first = exchange.operation not in lost and (exchange.operation != "claim" or exchange.response.content)
        return is_first and not lost.add(exchange.operation)

    gateway.drops = drops_the_first_of_its_kind
    stage.let_go()
    stage.call(language, "enqueue", url=gateway.url)
    charge, total = stage.queue.enqueue_many([{"name": "charge"}, {"name": "sum", "payload": [2]}])
    stage.client.signal(total.id, "offset", 1)
    stage.start(language, "work", url=gateway.url, concurrency=1)
    assert (stage.ended(total).output, stage.ended(charge).output) == ({"sum": 5, "failed": 0}, LARGE)
    assert [(job.state, job.attempts) for job in stage.queue.find()] == [("succeeded", 1)] * 4
    assert stage.count("charged") == 1
    assert lost >= {"items", "claim", "settle", "steps", "children"}


with_test_clock = pytest.mark.parametrize("server_arguments", [["--test-clock"]], ids=["clock"])


@with_test_clock
@each_part
def test_lost_lease(stage, stack, language, other):
    proxy = stack.enter_context(closing(Proxy(stage.server.url)))
    job = stage.queue.enqueue(name="charge", lease=600, backoff="none")
    stage.start(language, "work", url=proxy.url, concurrency=1)
    stage.wait_for("waiting")
    proxy.blocked = {"heartbeat", "claim", "settle"}
    expire_lease(stage.server.url, stage.client, job)
    stage.start(other, "work", url=stage.server.url)
    stage.wait_for("waiting", 2)
    proxy.blocked = set()
    stage.wait_for("aborted")
    stage.let_go()
    assert (stage.ended(job).output, stage.count("charged")) == (LARGE, 1)
    assert stage.ended(job).raw["fence"] > 1


@with_test_clock
@each_part
def test_kill(stage, language, other):
    job = stage.queue.enqueue(name="charge", lease=600, backoff="none")
    worker = stage.start(language, "work", concurrency=1)
    stage.wait_for("waiting")
    worker.kill()
    worker.wait()
    expire_lease(stage.server.url, stage.client, job)
    stage.let_go()
    stage.start(other, "work", url=stage.server.url)
    assert (stage.ended(job).output, stage.count("charged")) == (LARGE, 1)


@each_player
def test_cancel(stage, language):
    job = stage.queue.enqueue(name="charge", lease=6)
    stage.start(language, "work")
    stage.wait_for("waiting")
    stage.client.cancel(job.id)
    assert (stage.ended(job).state, stage.count("aborted")) == ("cancelled", 1)


@each_player
def test_attempt_timeout(stage, language):
    stage.start(language, "work")
    job = stage.begin_with_timeout("wait", "waiting")
    stage.wait_for("aborted")
    assert stage.ended(job).failure.code == "timeout"


@each_player
def test_call_timeout(stage, language):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        assert stage.call(language, "result", url=url, id="j1", timeout=0.2) == "timed out"
        assert stage.start(language, "enqueue", url=url, timeout=0.2).wait(TIMEOUT) == 1


@pytest.mark.parametrize(("grace", "outcome"), [(TIMEOUT, ("succeeded", 1)), (0.1, ("ready", 0))])
@each_player
def test_shutdown(stage, language, grace, outcome):
    stage.queue.enqueue_many([{"name": "charge"}] * 2)
    worker = stage.start(language, "work", concurrency=1, grace=grace)
    stage.wait_for("waiting")
    worker.send_signal(signal.SIGTERM)
    if grace == TIMEOUT:
        with pytest.raises(subprocess.TimeoutExpired):
            worker.wait(1)
        stage.let_go()
    assert worker.wait(TIMEOUT) == 0
    assert [(job.state, job.attempts) for job in stage.queue.find()] == [("ready", 0), outcome]


@pytest.mark.parametrize("route", ["ledger", "outbox"])
@each_part
def test_rollback(stack, tmp_path, language, other, route):
    url = stack.enter_context(database("postgres", None))
    stage = Stage(stack, tmp_path, PostgresServer(tmp_path, url) if route == "ledger" else Server(tmp_path / "ledger"))
    execute(url, "CREATE TABLE orders (ending text)")
    if route == "outbox":
        create_outbox(url)
    ledger = {"ACTA_LEDGER": url} if route == "ledger" else {}
    stage.call(language, "transact", env={"DATABASE_URL": url} | ledger)
    if route == "outbox":
        run(*stage.server.command, "outbox", "relay", "--source", url, "--until-idle")
    stage.start(other, "work", env=ledger)
    (job,) = stage.queue.find()
    assert stage.ended(job).output == {"payload": "commit", "by": other}
    assert execute(url, "SELECT * FROM orders") == [("commit",)]


@each_pair
def test_workflow(stage, language, other):
    total = stage.queue.enqueue([2, -1, 3], name="sum", max_attempts=1)
    report = stage.queue.enqueue(name="report", after=total)
    worker = stage.start(language, "work")
    eventually(lambda: stage.client.job(total.id).raw.get("wait", {}).get("signal") == "offset")
    worker.terminate()
    worker.wait(TIMEOUT)
    stage.client.signal(total.id, "offset", 100)
    stage.start(other, "work")
    assert stage.ended(report).output == [{"sum": 113, "failed": 1}]
    assert [child.failure and child.failure.code for child in stage.client.children(total.id)] == [
        None,
        "NEGATIVE",
        None,
    ]


@pytest.mark.parametrize("queue", [QUEUE, "jobs/q"])
@each_player
def test_unsavable_result(stage, language, queue):
    job = stage.client.queue(queue).enqueue(name="unsavable", max_attempts=3, backoff="none")
    stage.start(language, "work", queue=queue)
    assert (stage.ended(job).failure.kind, stage.count("charged")) == ("business", 1)


@each_part
def test_schedule(stage, language, other):
    stage.call(language, "schedule")
    stage.server.close()
    stage.server.start()
    stage.start(other, "work")
    job = stage.client.job(eventually(lambda: stage.client.schedules()[0].last_job))
    assert (stage.ended(job).output, bool(job.scheduled_at)) == ({"payload": "tick", "by": other}, True)
