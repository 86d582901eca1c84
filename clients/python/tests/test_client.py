import sys
from datetime import datetime, timedelta, timezone

import pytest

import acta
from guide import check_guide


def test_the_guide_prints_what_it_says(server):
    check_guide(sys.executable, server.url)


@pytest.mark.parametrize("payload", [None, False, {"snake_case": ["ü🙂\0", 2**70, "\udcff"]}])
def test_payloads_round_trip(client, queue, payload):
    assert client.job(queue.enqueue(payload).id).payload == payload


def test_options_reach_the_server(client, queue):
    at = datetime(2999, 1, 1, 2, tzinfo=timezone(timedelta(hours=2)))
    job = client.job(queue.enqueue(lane="a/b", run_at=at, lease=timedelta(minutes=2), max_attempts=7).id)
    assert (job.lane, job.state, job.raw["lease"], job.raw["maxAttempts"]) == ("a/b", "scheduled", "2m", 7)
    assert job.raw["runAt"].startswith("2999-01-01T00:00:00")


def test_duplicates_are_skipped(queue):
    first = queue.enqueue(key="k", unique=True)
    assert queue.enqueue(key="k", unique=True) == acta.Added(first.id, created=False)
    for _ in range(2):
        queue.enqueue_many([{"payload": 1}], idempotency_key="März")
    assert len(list(queue.find())) == 2


def test_find_pages_and_filters(queue):
    queue.enqueue_many({"payload": n, "key": f"a&{n}"} for n in range(205))
    assert [job.payload for job in queue.find(since=3600)] == list(reversed(range(205)))
    assert [job.payload for job in queue.find(key="a&7")] == [7]


@pytest.mark.parametrize("kind", ["transactions", "jobs", "plain"])
def test_result_follows_a_job_in_each_kind_of_queue(client, kind):
    queue = client.queue(f"{kind}/results")
    job = queue.enqueue()
    with pytest.raises(TimeoutError):
        client.result(job.id, timeout=0.02)
    client.cancel(job.id)
    with pytest.raises(acta.JobFailed, match="cancelled"):
        client.result(job.id, timeout=0)
    client.restart(job.id)
    for item in queue.items():
        item.fail("no such customer", business=True)
    with pytest.raises(acta.JobFailed, match="no such customer"):
        client.result(job.id, timeout=0)
    client.restart(job.id)
    for item in queue.items():
        item.succeed(0)
    assert client.result(job.id, timeout=0) == 0


@pytest.mark.parametrize(
    ("item", "error", "message"),
    [
        ({"amount": 1}, TypeError, r"items\[1\].*'amount'.*payload"),
        ({"run_at": datetime(2999, 1, 1)}, ValueError, "run_at has no time zone"),
        ({"lease": "soon"}, ValueError, "lease must be"),
        ({"payload": float("nan")}, ValueError, "JSON"),
        ({"lane": ""}, acta.ApiError, r"items\[1\].lane"),
    ],
)
def test_a_bad_item_refuses_its_batch(queue, item, error, message):
    queue.enqueue()
    with pytest.raises(error, match=message):
        queue.enqueue_many([{}, item])
    assert len(list(queue.find())) == 1


def test_tokens_and_roles(own_server):
    producer = acta.Client(own_server.url, own_server.token("producer", "producer"))
    robot = acta.Client(own_server.url, own_server.token("robot", "robot"))
    job = producer.queue("q").enqueue()
    with pytest.raises(acta.ApiError, match="valid token"):
        acta.Client(own_server.url).job(job.id)
    worker = acta.Worker(producer.queue("q"))
    worker.handler(print)
    with pytest.raises(acta.ApiError, match="robot role"):
        worker.run()
    for item in robot.queue("q").items():
        with item:
            item.output = item.step("one", lambda: 1)
    assert producer.result(job.id, timeout=0) == 1
