"""Schedules that a worker declares, and stores when it starts."""

import sys
import uuid
from datetime import timedelta

import pytest

import acta
from support import TIMEOUT, background, eventually, run


@pytest.fixture
def name(plain):
    name = f"s{uuid.uuid4().hex[:12]}"
    yield name
    plain.unschedule(name)


def test_a_schedule_is_stored_after_an_outage_and_before_the_first_claim(client, proxy, plain, name):
    worker, item = acta.Worker(acta.Client(proxy.url).queue(plain.name)), {"name": "report", "payload": [1]}
    worker.handler(lambda item: None)
    worker.schedule(name, "@daily")
    worker.schedule(name, "@yearly", item, timezone="Europe/Berlin", holidays=iter(["12-25"]))
    item["name"] = "changed"
    assert proxy.operations == []

    proxy.blocked = {name}
    running = background(worker.run)
    eventually(lambda: proxy.operations.count(name) > 1)
    assert "claim" not in proxy.operations
    proxy.blocked = set()
    eventually(lambda: "claim" in proxy.operations)
    worker.stop()
    running.result(TIMEOUT)
    [stored] = [schedule for schedule in client.schedules() if schedule.name == name]
    assert (stored.expression, stored.job, stored.holidays) == ("@yearly", "report", ["12-25"])
    assert len(proxy.seen(name)) == 1


def test_the_driver_fires_each_schedule_into_its_queue(kit):
    with acta.Client(kit.url) as client:
        mail, reports = client.queue("plain/mail"), client.queue("plain/reports")
        worker = acta.Worker([mail, reports])

        @worker.task(queue=reports)
        def report(days: int) -> int:
            return days

        worker.schedule("of-task", "@every 1h", report.item(1))
        worker.schedule("elsewhere", "@every 1h", report.item(2), queue=mail)
        kit.driver(worker).skip(timedelta(hours=1))
        assert [{job.output for job in queue.find()} for queue in (reports, mail)] == [{1}, {2}]


def test_a_refused_schedule_stops_the_worker(client, plain):
    worker, job = acta.Worker(plain), plain.enqueue()
    worker.handler(lambda item: None)
    worker.schedule("digest", "every day")
    with pytest.raises(acta.ApiError, match="the schedule 'digest' could not be stored") as refusal:
        worker.run()
    assert (refusal.value.status, client.job(job.id).state) == (400, "ready")


def test_mistakes_are_raised_at_the_declaration(queue, plain):
    worker = acta.Worker([queue, plain])
    mistakes = {
        "one of its worker's queues": lambda: worker.schedule("s", "@daily"),
        r"queue=client\.queue": lambda: worker.schedule("s", "@daily", queue=plain.name),
        "unknown option 'zone'": lambda: worker.schedule("s", "@daily", queue=plain, zone="UTC"),
        "needs an expression": lambda: worker.schedule("s", timedelta(days=1), queue=plain),
        "not a schedule name": lambda: worker.schedule("", "@daily", queue=plain),
        "cannot have 'key'": lambda: worker.schedule("s", "@daily", {"key": "k"}, queue=plain),
        "no JSON form": lambda: worker.schedule("s", "@daily", {"payload": object()}, queue=plain),
    }
    for message, declare in mistakes.items():
        with pytest.raises((TypeError, ValueError), match=message):
            declare()


@pytest.mark.full
def test_isolated_children_store_nothing(client, proxy, plain, name, tmp_path):
    (tmp_path / "app.py").write_text(f"""
import acta
worker = acta.Worker(acta.Client("{proxy.url}").queue("{plain.name}"), concurrency=2, isolation=True)
worker.schedule("{name}", "@yearly")

@worker.handler
def handle(item):
    return 1
""")
    job = plain.enqueue()
    run(sys.executable, "-m", "acta", "app", "--until-idle", cwd=tmp_path)
    assert (client.result(job.id, 0), proxy.operations.count(name)) == (1, 1)
