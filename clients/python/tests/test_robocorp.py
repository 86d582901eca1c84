import json
import subprocess
import sys
from pathlib import Path

import pytest
from robocorp.log import iter_decoded_log_format_from_stream
from robocorp.workitems import EmptyQueue
from robocorp.workitems._context import Context

import acta
from acta.robocorp import ActaAdapter
from support import TIMEOUT, run


@pytest.fixture
def outputs(client, queue, monkeypatch):
    outputs = client.queue(f"{queue.name}-out")
    monkeypatch.setenv("RC_WORKITEM_ADAPTER", "acta.robocorp.ActaAdapter")
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)
    monkeypatch.setenv("ACTA_OUTPUT_QUEUE", outputs.name)
    return outputs


@pytest.fixture
def task(outputs, tmp_path):
    (tmp_path / "tasks.py").write_bytes(Path(__file__).with_name("robocorp_tasks.py").read_bytes())
    command = [sys.executable, "-m", "robocorp.tasks", "run", "tasks.py", "-t"]
    return lambda name, **options: run(*command, name, cwd=tmp_path, **options)


@pytest.fixture
def context(outputs):
    context = Context()
    yield context
    context.adapter._queue_worker.close()


def emit(item, payload):
    output = item.create_output()
    output.payload = payload
    output.save()
    return output


def test_an_unchanged_producer_and_consumer(task, queue, outputs):
    payload = '{"amounts": [5, 5, -1, 0]}'
    for _ in range(2):
        task("producer", ACTA_INPUT_QUEUE="", ACTA_OUTPUT_QUEUE=queue.name, ACTA_INPUT_PAYLOAD=payload, ACTA_RUN_ID="1")
    task("consumer")
    system, business, *good = queue.find()
    assert [job.status for job in good] == ["successful"] * 2
    assert business.failure == acta.Failure("business", "negative amount", "NEGATIVE", None)
    assert (system.failure.kind, system.failure.code) == ("system", "BANK")
    assert "tasks.py" in system.failure.details["traceback"]
    assert [job.payload for job in outputs.find()] == [{"booked": 5}] * 2


@pytest.mark.parametrize(("payload", "status", "state"), [({"amounts": [1]}, 0, "succeeded"), ({}, 1, "failed")])
def test_an_open_input_ends_as_its_task_does(task, client, queue, payload, status, state):
    job = queue.enqueue(payload, max_attempts=1)
    task("producer", status=status)
    assert client.job(job.id).state == state


def test_outputs_that_cannot_be_added_fail_the_input_and_the_task(task, client, queue):
    job = queue.enqueue({"amounts": [1]})
    task("producer", status=1, ACTA_OUTPUT_KEY="missing")
    assert "ACTA_OUTPUT_KEY" in client.job(job.id).failure.message


def test_a_rerun_in_another_order_adds_only_new_outputs(context, queue, outputs):
    queue.enqueue(backoff="none")
    for payloads in ("ab", "cbaa"):
        item = context.reserve_input()
        for payload in payloads:
            emit(item, payload)
        item.fail()
    assert sorted(job.payload for job in outputs.find()) == list("aabc")


def test_a_key_field_identifies_outputs_that_change(context, queue, outputs, monkeypatch):
    monkeypatch.setenv("ACTA_OUTPUT_KEY", "invoice")
    queue.enqueue(backoff="none")
    for attempt in range(2):
        item = context.reserve_input()
        emit(item, {"invoice": 7, "attempt": attempt})
        item.fail()
    assert [(job.key, job.payload["attempt"]) for job in outputs.find()] == [("7", 0)]


def test_outputs_are_added_before_the_input_is_settled(proxy, context, queue, monkeypatch):
    monkeypatch.setenv("ACTA_URL", proxy.url)
    queue.enqueue()
    with context.reserve_input() as item:
        emit(item, 1)
    assert proxy.operations.index("items") < proxy.operations.index("settle")


def test_a_lost_input_adds_no_outputs(context, client, queue, outputs):
    queue.enqueue()
    outputs.enqueue("earlier")
    with pytest.raises(acta.LeaseLost), context.reserve_input() as item:
        emit(item, 1)
        client.cancel(item.id, force=True)
    assert [job.payload for job in outputs.find()] == ["earlier"]


def test_the_documented_limits(context, client, queue, outputs):
    queue.enqueue("original")
    with context.reserve_input() as item:
        plain, attached = emit(item, "plain"), item.create_output()
        attached.add_file(__file__, "not/a name")
        with pytest.raises(ValueError, match="invalid file name"):
            attached.save()
        item.payload = "changed"
        item.save()
    plain.payload = "late"
    with pytest.raises(acta.ActaError, match="no longer be changed"):
        plain.save()
    with pytest.raises(EmptyQueue):
        context.reserve_input()
    assert [job.payload for job in outputs.find()] == ["plain"]
    assert [(job.payload, job.output) for job in queue.find()] == [("original", "changed")]


def test_a_suspended_task_says_why_it_leaves_its_inputs(task, server, queue, tmp_path):
    run(*server.command, "queues", "set", "--queue", queue.name, "--breaker=on", "--max-attempts=1")
    queue.enqueue_many([{"payload": {"amount": 0}}] * 20)
    command = [sys.executable, "-m", "robocorp.tasks", "run", "tasks.py", "-t", "consumer"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT)
    assert "reason: held" in done.stderr and "is suspended until a trial job succeeds" in done.stderr
    assert sum(job.state == "failed" for job in queue.find()) <= 5


def test_a_task_logs_that_it_has_created_its_output_queue(task, queue, outputs, tmp_path):
    queue.enqueue({"amount": 1})
    task("consumer")
    (log,) = (tmp_path / "output").glob("*.robolog")
    with log.open() as lines:
        (warning,) = (entry for entry in iter_decoded_log_format_from_stream(lines) if entry.get("level") == "W")
    assert f"the output queue {outputs.name} did not exist" in warning["message"]


@pytest.mark.parametrize(
    ("target", "grants", "hint"),
    [
        ("transactions/reciepts", [], " (did you mean transactions/receipts?)"),
        ("jobs/receipts", [], " (did you mean transactions/receipts?)"),
        ("transactions/mail", [], ""),
        ("transactions/receipts", [], None),
        ("transactions/reciepts", ["add", "consume"], ""),
        ("transactions/receipts", ["add=transactions/receipts", "consume=transactions/in"], None),
    ],
)
def test_only_a_new_output_queue_is_a_warning(own_server, monkeypatch, caplog, target, grants, hint):
    client = acta.Client(own_server.url, own_server.token("operator", "operator"))
    options = [f"--grant={grant}" for grant in grants or ["operate"]]
    monkeypatch.setenv("ACTA_TOKEN", json.loads(run(*own_server.command, "tokens", "create", "t", *options))["token"])
    # A running server may take a second to notice its first token.
    own_server.close()
    own_server.start()
    client.queue("receipts").enqueue()
    client.queue("in").enqueue_many([{}] * 2)
    monkeypatch.setenv("ACTA_URL", own_server.url)
    monkeypatch.setenv("ACTA_INPUT_QUEUE", "in")
    monkeypatch.setenv("ACTA_OUTPUT_QUEUE", target)
    context = Context(ActaAdapter())
    for _ in range(2):
        with context.reserve_input() as item:
            emit(item, "output")
    context.adapter._queue_worker.close()
    assert [job.payload for job in client.queue(target).find()].count("output") == 2
    expected = [] if hint is None else [f"the output queue {target} did not exist and has been created{hint}"]
    assert [message.partition(";")[0] for message in caplog.messages] == expected
