import pytest

import acta


def fail(_):
    raise KeyError("no luck")


def describe(item):
    if item.attempts == 1:
        item.fail("its own failure", retry_after=0)
    return [item.failure.id, item.failure.attempts, item.failure.code, item.key, item.payload, item.metadata]


def test_only_the_last_failure_is_an_error(plain, caplog):
    worker = acta.Worker(plain)
    worker.handler(fail)
    plain.enqueue(max_attempts=2, backoff="none")
    worker.run(wait=0)
    assert [(line.levelname, line.exc_info[0]) for line in caplog.records] == [
        ("WARNING", KeyError),
        ("ERROR", KeyError),
    ]


@pytest.mark.parametrize("isolation", [False, True])
def test_an_on_failure_handler_gets_the_failed_job_at_each_attempt(client, plain, isolation):
    worker = acta.Worker(plain, isolation=isolation)
    worker.handler(fail)
    worker.on_failure("watched")(describe)
    job = plain.enqueue(7, name="watched", key="k", metadata={"a": "b"}, max_attempts=2, backoff="none")
    plain.enqueue(name="other", max_attempts=1)
    worker.run(wait=0)
    (report,) = client.queue(f"{plain.name}.on-failure").find()
    assert report.output == [job.id, 2, "KeyError", "k", 7, {"a": "b"}]


def test_a_worker_of_failures_alone_sees_an_expiry_but_no_cancel(kit):
    client = acta.Client(kit.url)
    queue = client.queue("plain/q")
    seen, worker = [], acta.Worker(queue)
    worker.on_failure(lambda item: seen.append(item.failure.id))
    kit.driver(worker).run_due()
    client.cancel(queue.enqueue().id)
    job = queue.enqueue(expires_at=3600)
    kit.driver(worker).skip(7200)
    assert seen == [job.id]


def test_a_busy_queue_does_not_starve_its_failures_and_the_registration_is_retried(proxied, proxy):
    worker = acta.Worker(proxied)
    task = worker.task(name="bad", max_attempts=1)(lambda: 1 / 0)
    worker.handler("busy")(lambda item: item.payload < 5000 and proxied.enqueue(item.payload + 1, name="busy").id)
    worker.on_failure(task)(lambda _: worker.stop())
    task.enqueue()
    proxied.enqueue(0, name="busy")
    proxy.drop.add("on-failure")
    worker.run()
    assert next(proxied.find()).payload < 5000
