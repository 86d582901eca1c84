import pytest
from robocorp.workitems._context import Context

import acta
import acta.robocorp
from support import TIMEOUT, background, eventually, run

KINDS = ["jobs", "transactions", "plain"]
SPELLINGS = [
    ("jobs/", "jobs"),
    ("queues/", "jobs"),
    ("transactions/", "transactions"),
    ("plain/", "plain"),
    ("", "transactions"),
]


@pytest.fixture
def name(queue):
    return queue.name.partition("/")[2]


@pytest.fixture
def warnings(caplog):
    return lambda: [line.message for line in caplog.records if line.name == "acta" and line.levelname == "WARNING"]


@pytest.mark.parametrize(("prefix", "kind"), SPELLINGS)
def test_every_spelling_names_its_kind(gateway, client, name, prefix, kind):
    with acta.Client(gateway.url) as gated:
        queue = gated.queue(prefix + name)
        job = queue.enqueue()
    assert queue.name == f"{kind}/{name}"
    assert gateway.seen("items")[0].response.request.url.path == f"/queues/{kind}/{name}/items"
    assert [found.id for found in client.queue(queue.name).find()] == [job.id]


def test_robots_take_the_spelling_that_the_server_prints(drain, client, name):
    job = client.queue(f"jobs/{name}").enqueue()
    remainder = drain(client.queue(f"queues/{name}"))()
    assert client.job(job.id).status == "completed"
    assert remainder.queue == f"jobs/{name}"


@pytest.mark.parametrize(("prefix", "kind"), SPELLINGS)
def test_the_robocorp_variables_take_every_spelling(client, name, monkeypatch, prefix, kind):
    monkeypatch.setenv("ACTA_INPUT_QUEUE", prefix + name)
    monkeypatch.setenv("ACTA_OUTPUT_QUEUE", f"{prefix}{name}-out")
    job = client.queue(f"{kind}/{name}").enqueue()
    context = Context(acta.robocorp.ActaAdapter())
    with context.reserve_input() as item:
        item.create_output().save()
    context.adapter._queue_worker.close()
    assert client.job(job.id).state == "succeeded"
    assert len(list(client.queue(f"{kind}/{name}-out").find())) == 1


@pytest.mark.parametrize("queue", ["job/a", "Jobs/a", "namespace/a", "/a"])
def test_another_prefix_is_refused(client, queue):
    with pytest.raises(ValueError, match="not a kind of queue; write jobs/NAME, transactions/NAME or plain/NAME"):
        client.queue(queue)


@pytest.mark.parametrize("queue", ["", "queues/", "plain/.."])
def test_a_queue_needs_a_name(client, queue):
    with pytest.raises(ValueError, match="is not a queue name"):
        client.queue(queue)


@pytest.mark.parametrize("name", [*KINDS, "queues"])
def test_a_bare_name_may_be_that_of_a_kind(client, name):
    assert client.queue(name).name == f"transactions/{name}"


@pytest.mark.parametrize("kind", KINDS)
def test_a_job_names_its_queue_in_every_state(client, name, kind):
    queue, states = client.queue(f"{kind}/{name}"), set()

    def check():
        for job in queue.find():
            assert job.queue == client.job(job.id).queue == client.queue(job.queue).name == queue.name
            states.add(job.state)

    queue.enqueue_many([{"lane": "a", "max_attempts": 1}] * 4)
    client.cancel(queue.enqueue().id)
    queue.enqueue(run_at=86400)
    check()
    worker = acta.Worker(queue)
    endings = iter([acta.Item.succeed, lambda item: item.fail("no"), lambda item: item.fail("no", business=True)])
    named = []

    @worker.handler
    def handle(item):
        named.append((item.queue, client.job(item.id).queue))
        item.start()
        named.append((item.queue, client.job(item.id).queue))
        next(endings, lambda item: item.wait_signal("never", step="never"))(item)

    worker.run(wait=0)
    check()
    assert named == [(queue.name, queue.name)] * 8
    assert states == {"ready", "blocked", "scheduled", "waiting", "succeeded", "failed", "cancelled"}


def test_a_missing_queue_alone_is_no_warning(drain, queue, warnings):
    remainder = drain(queue)()
    assert (remainder.reason, remainder.other_queues, warnings()) == ("no-such-queue", (), [])


@pytest.mark.parametrize("other_kinds", [[], ["jobs", "plain"]])
def test_a_created_queue_without_jobs_is_empty_and_no_warning(
    drain, server, client, queue, name, warnings, other_kinds
):
    run(*server.command, "queues", "create", queue.name)
    for kind in other_kinds:
        client.queue(f"{kind}/{name}").enqueue()
    remainder = drain(queue)()
    assert (remainder.reason, remainder.unfinished, remainder.other_queues, warnings()) == ("empty", 0, (), [])


def test_an_existing_queue_is_not_taken_for_a_mistake(drain, client, queue, name, warnings):
    client.queue(f"jobs/{name}").enqueue()
    client.queue(queue.name).enqueue()
    assert (drain(queue)().other_queues, warnings()) == ((), [])


def test_a_run_on_the_wrong_kind_names_the_others(drain, client, queue, name, warnings):
    others = (f"jobs/{name}", f"plain/{name}")
    for other in others:
        client.queue(other).enqueue()
    remainder = drain(client.queue(queue.name))()
    hint = f"did you mean jobs/{name} or plain/{name}?"
    assert warnings() == [f"transactions/{name} does not exist; {hint}"]
    assert (remainder.reason, remainder.other_queues) == ("no-such-queue", others)
    assert str(remainder).endswith(f"reason: no-such-queue; {hint}")


def test_a_waiting_worker_warns_once_when_another_kind_appears(gateway, gated, client, name, warnings):
    worker = acta.Worker(gated)
    worker.handler(lambda _: None)
    running = background(worker.run)
    try:
        eventually(lambda: gateway.seen("claim"))
        client.queue(f"jobs/{name}").enqueue()
        eventually(lambda: sum(f"jobs/{name}" in claim.response.text for claim in gateway.seen("claim")) > 1)
    finally:
        worker.stop()
    running.result(TIMEOUT)
    assert warnings() == [f"transactions/{name} does not exist; did you mean jobs/{name}?"]
