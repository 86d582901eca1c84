import json
import shutil
import sys

import pytest

import acta
from support import REPOSITORY, TIMEOUT, run


@pytest.fixture
def tokens(own_server):
    def create(name, *grants):
        options = [f"--grant={grant}" for grant in grants]
        return json.loads(run(*own_server.command, "tokens", "create", name, *options, "--expires", "90d"))["token"]

    created = {
        "producer": create("producer", "add=transactions/a"),
        "signaller": create("signaller", "signal=transactions/a"),
        "consumer": create("consumer", "consume=transactions/a"),
        "step": create("step", "consume=transactions/a", "add=transactions/b"),
        "operator": create("operator", "operate"),
        "reader": create("reader", "read"),
    }
    # A running server may take a second to notice its first token.
    own_server.close()
    own_server.start()
    return created


@pytest.fixture
def clients(own_server, tokens):
    return {name: acta.Client(own_server.url, token) for name, token in tokens.items()}


def assert_forbidden(call, *arguments):
    with pytest.raises(acta.ApiError) as refusal:
        call(*arguments)
    assert refusal.value.code in ("forbidden", "not-found")


def test_a_producer_only_adds(clients):
    producer = clients["producer"]
    job = producer.queue("a").enqueue(1, key="k", unique=True)
    assert producer.queue("a").enqueue(1, key="k", unique=True) == acta.Added(job.id, created=False)
    assert_forbidden(producer.job, job.id)
    assert_forbidden(next, producer.queue("a").items())
    assert_forbidden(producer.queue("b").enqueue)


def test_a_worker_with_steps_and_waits_only_consumes(clients):
    job, queue = clients["producer"].queue("a").enqueue(), clients["consumer"].queue("a")
    assert_forbidden(clients["consumer"].job, job.id)
    worker = acta.Worker(queue)

    @worker.handler
    def handle(item):
        item.start()
        item.progress("working")
        item.log("working")
        output = [item.step("fence", lambda: item.fence), item.wait_signal("approved", step="approved")]
        item.sleep(0.2, step="pause")
        worker.stop()
        return output

    worker.run(wait=0)
    assert queue.remainder.states == {"waiting": 1}
    clients["signaller"].signal(job.id, "approved", "yes")
    assert_forbidden(clients["signaller"].job, job.id)
    assert_forbidden(clients["signaller"].cancel, job.id)
    worker.run(wait=TIMEOUT)
    assert clients["consumer"].result(job.id, timeout=0) == [1, "yes"]
    assert "working" in clients["consumer"].logs(job.id)


def test_a_loop_only_consumes(clients):
    clients["producer"].queue("a").enqueue()
    queue = clients["consumer"].queue("a")
    for item in queue.items():
        item.succeed()
    assert queue.remainder.states == {"succeeded": 1}
    assert_forbidden(queue.enqueue)
    assert_forbidden(next, queue.find())


@pytest.mark.parametrize(("call", "arguments"), [("step", ["one", int]), ("log", ["text"]), ("succeed", [])])
def test_an_item_that_another_token_took_is_lost(clients, call, arguments):
    clients["producer"].queue("a").enqueue()
    queue = clients["consumer"].queue("a")
    next(queue.items())  # Only a later claim loads steps.
    operator = clients["operator"]
    for item in queue.items():
        operator.cancel(item.id, force=True)
        operator.restart(item.id)
        next(clients["step"].queue("a").items())
        with pytest.raises(acta.LeaseLost):
            getattr(item, call)(*arguments)
        break


def test_robocorp_tasks_consume_and_add(own_server, tokens, clients, tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_URL", own_server.url)
    monkeypatch.setenv("RC_WORKITEM_ADAPTER", "acta.robocorp.ActaAdapter")
    monkeypatch.setenv("ACTA_INPUT_PAYLOAD", '{"amounts": [5]}')
    shutil.copy(REPOSITORY / "clients/python/tests/robocorp_tasks.py", tmp_path / "tasks.py")
    task = [sys.executable, "-m", "robocorp.tasks", "run", "tasks.py", "-t"]
    run(*task, "producer", cwd=tmp_path, ACTA_TOKEN=tokens["producer"], ACTA_OUTPUT_QUEUE="a")
    run(*task, "consumer", cwd=tmp_path, ACTA_TOKEN=tokens["step"], ACTA_INPUT_QUEUE="a", ACTA_OUTPUT_QUEUE="b")
    assert [job.state for job in clients["reader"].queue("a").find()] == ["succeeded"]
    assert [job.payload for job in clients["reader"].queue("b").find()] == [{"booked": 5}]


def test_a_token_that_cannot_read_gives_a_queue_with_a_key_or_an_id(clients):
    job, signaller = clients["producer"].queue("a").enqueue(key="order-7"), clients["signaller"]
    for target in ("order-7", job.id):
        signaller.signal(target, "paid", queue="a")
    with pytest.raises(acta.ApiError, match="transactions/b"):
        signaller.signal(job.id, "paid", queue="b")
    clients["operator"].cancel(job.id, queue="a")
