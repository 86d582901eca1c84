import json
import threading

import httpx
import pytest

import acta
from acta._model.wire import parse_time
from support import TIMEOUT, background, eventually, run


@pytest.fixture
def queues(proxy, plain):
    with acta.Client(proxy.url) as client:
        yield [client.queue(f"{plain.name}-a"), client.queue(f"{plain.name}-b".replace("plain", "jobs"))]


def starts(served, then=lambda _: None):
    def handle(item):
        order.append(item.queue[-1])
        then(len(order))

    order, worker = [], acta.Worker(served)
    worker.handler(handle)
    worker.run(wait=0)
    return "".join(order)


def test_a_list_is_a_strict_order(queues):
    a, b = queues
    b.enqueue_many([{}, {}, {}, {"run_at": 3600}])
    a.enqueue_many([{}] * 2)
    assert starts(queues, lambda count: count == 3 and a.enqueue()) == "aababb"
    assert (a.remainder.reason, b.remainder.reason) == ("empty", "deferred")


def test_weights_count_starts_and_an_empty_queue_earns_no_credit(queues):
    a, b = queues
    b.enqueue_many([{}] * 9)
    assert starts({a: 2, b: 1}, lambda count: count == 6 and a.enqueue_many([{}] * 7)) == "bbbbbb" + "aaabaabaab"


def test_queues_share_the_slots_even_if_a_response_is_lost(queues, proxy):
    def claimed():
        return sum(job.state == "claimed" for queue in queues for job in queue.find())

    both, worker = threading.Barrier(2, lambda: counts.append(claimed())), acta.Worker(queues, concurrency=2)
    counts = []
    worker.handler(lambda _: both.wait(TIMEOUT))
    for queue in queues:
        queue.enqueue_many([{}] * 3)
    proxy.drop.add("claim")
    worker.run(wait=0)
    assert counts == [2] * 3


def test_a_shutdown_releases_the_jobs_of_an_unanswered_claim(queues, proxy):
    worker = acta.Worker(queues)
    worker.handler(print)
    queues[1].enqueue()
    proxy.on_first("claim", worker.stop, drop=True)
    worker.run()
    assert [(job.state, job.raw["fence"]) for job in queues[1].find()] == [("ready", 1)]


def test_a_job_that_keeps_losing_its_lease_keeps_other_queues_away_for_a_while(server, queues, proxy):
    def handle(item):
        if item.queue == a.name:
            polls = len(proxy.seen("claim"))
            eventually(lambda: len(proxy.seen("claim")) > polls + 1)
            state = next(b.find()).state
            item._attempt.leased_at = parse_time(item.raw["aloneUntil"])
            eventually(lambda: next(b.find()).state == "succeeded")
            return state

    a, b = queues
    a.enqueue()
    b.enqueue()
    url, body = f"{server.url}/queues/{a.name}/claim", {"robot": "crashing", "lease": "1ms"}
    for _ in range(2):
        eventually(lambda: httpx.post(url, json=body, timeout=TIMEOUT, verify=False).status_code == 200)
    worker = acta.Worker(queues, concurrency=2)
    worker.handler(handle)
    worker.run(wait=0)
    assert (next(a.find()).output, next(b.find()).state) == ("ready", "succeeded")


def test_an_idle_worker_warns_of_a_queue_of_the_wrong_kind(client, queues, caplog, monkeypatch):
    monkeypatch.setattr("acta._worker.claims.LONG_POLL", 0.05)
    client.queue(queues[1].name.replace("jobs", "plain")).enqueue()
    worker = acta.Worker(queues)
    task = worker.task(name="task", queue=queues[0])(lambda: "done")
    run = background(worker.run)
    eventually(lambda: "did you mean" in caplog.text)
    assert task.result(task.enqueue().id, TIMEOUT) == "done"
    worker.stop()
    run.result(TIMEOUT)


def test_bad_queues_are_refused(queues, plain):
    a, _ = queues
    cases = {"1 to 100": [], "twice": [a, a], "different clients": [a, plain], "weight": {a: 0}, "client.queue": ["a"]}
    for message, given in cases.items():
        with pytest.raises((TypeError, ValueError), match=message):
            acta.Worker(given)
    with pytest.raises(ValueError, match="one of its worker's queues"):
        acta.Worker(queues).task(starts)


def test_the_queues_sign_off_together(proxy, plain, monkeypatch):
    """In turn, a silent server would delay the exit by a timeout for each."""

    def hold_sign_off(piece, _):
        if b'"stopped":true' in piece:
            meeting.wait(TIMEOUT)
        return piece

    meeting, client = threading.Barrier(3), acta.Client(proxy.url)
    worker = acta.Worker([client.queue(plain.name + letter) for letter in "abc"])
    worker.handler(print)
    proxy.on_sent = hold_sign_off
    monkeypatch.setattr("acta._worker.queue_worker._HEARTBEAT_TIMEOUT", TIMEOUT * 2)
    worker.run(wait=0)
    assert not meeting.broken


def hold_or_fail(item):
    if item.fence == 1:
        item.hold_limit(0.001)
    raise acta.BusinessException("no")


def report_failure(item):
    return item.step("report", lambda: item.failure.message)


@pytest.mark.parametrize("isolation", [False, True])
def test_a_token_that_only_consumes_is_enough(own_server, caplog, isolation):
    names = ["plain/a", "transactions/b", "jobs/new"]
    grants = [f"--grant=consume={name}" for name in names]
    token = json.loads(run(*own_server.command, "tokens", "create", "worker", *grants))["token"]
    operator = acta.Client(own_server.url, own_server.token("operator", "operator"))
    # A running server may take a second to notice its first token.
    own_server.close()
    own_server.start()
    for name in names[:2]:
        operator.queue(name).enqueue()
        run(*own_server.command, "limits", "set", "api", "--queue", name, "--concurrency", "1")
    worker = acta.Worker(list(map(acta.Client(own_server.url, token).queue, names)), isolation=isolation)
    worker.handler(hold_or_fail)
    worker.on_failure(report_failure)
    worker.run(wait=0.1)
    assert [job.output for name in names[:2] for job in operator.queue(f"{name}.on-failure").find()] == ["no", "no"]
    assert [line.message for line in caplog.records if line.levelname == "WARNING"] == []
