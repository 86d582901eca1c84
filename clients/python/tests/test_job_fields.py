import json
import sqlite3
from contextlib import closing
from datetime import datetime, timedelta, timezone

import pytest

import acta
from acta._model.wire import parse_time
from support import TIMEOUT, Server


def test_a_duplicate_says_whether_its_payload_differs(queue):
    added = [queue.enqueue(payload, key="k", unique=True) for payload in (1, 1, 2)]
    assert [(item.created, item.payload_differs) for item in added] == [(True, False), (False, False), (False, True)]
    assert added[2] == acta.Added(added[0].id, created=False)


def test_a_differing_payload_survives_a_lost_response(queue, gateway, gated):
    queue.enqueue(1, key="k", unique=True)
    gateway.on_first("items", drop=True)
    assert gated.enqueue(2, key="k", unique=True).payload_differs


def test_a_scheduled_job_has_its_tick(tmp_path):
    jobdef = tmp_path / "tick.json"
    jobdef.write_text(json.dumps({"name": "tick", "command": ["true"], "schedule": "@every 1s"}))
    server = Server(tmp_path / "ledger", "--robots", "0", "--jobdefs", jobdef, maintenance=True)
    with closing(server), acta.Client(server.url) as client:
        item = next(client.queue("jobs/tick").items(wait=TIMEOUT))
        assert item.scheduled_at.microsecond == 0
        assert client.job(item.id).scheduled_at == item.scheduled_at <= parse_time(item.raw["createdAt"])
        assert client.job(client.queue("q").enqueue().id).scheduled_at is None


@pytest.mark.parametrize("year", [2020, 2999])
def test_an_item_stands_for_a_time_without_waiting_for_it(client, queue, year):
    tick = datetime(year, 1, 1, 6, 30, tzinfo=timezone(timedelta(hours=2)))
    job = queue.enqueue(scheduled_at=tick)
    queue.enqueue_many([{"scheduled_at": tick}, {"scheduled_at": None}])
    assert client.job(job.id).scheduled_at == tick
    seen = []
    for item in queue.items():
        seen.append(item.scheduled_at)
        item.succeed()
    assert seen == [tick, tick, None]


@pytest.mark.parametrize(
    ("value", "message"),
    [(datetime(2020, 1, 1), "has no time zone"), (60, "must be a datetime"), (timedelta(1), "must be a datetime")],
)
def test_scheduled_at_is_a_point_in_time(queue, value, message):
    with pytest.raises(ValueError, match=f"scheduled_at {message}"):
        queue.enqueue(scheduled_at=value)


def test_a_job_has_its_progress_text(client, queue):
    job, seen = queue.enqueue(backoff="none"), []
    assert client.job(job.id).progress_text is None
    for item in queue.items():
        with item:
            item.progress(f"attempt {item.attempts}")
            seen.append((item.progress_text, client.job(job.id).progress_text))
            assert item.attempts == 2
    assert seen == [(None, "attempt 1"), ("attempt 1", "attempt 2")]
    assert next(queue.find()).progress_text == "attempt 2"


@pytest.mark.parametrize(
    "backoff",
    [
        1000,
        999.5,
        timedelta(seconds=1000),
        {"initial": 1000, "max": timedelta(hours=1)},
        {"initial": 5000, "max": "1000s"},
        {"initial": "1000s", "max": "1h"},
    ],
    ids=str,
)
def test_a_backoff_takes_durations(client, queue, backoff):
    job = queue.enqueue(backoff=backoff)
    for item in queue.items():
        item.fail("again")
    delay = queue.remainder.next_at - parse_time(client.job(job.id).raw["createdAt"])
    assert 890 < delay.total_seconds() < 1100 + TIMEOUT


@pytest.mark.parametrize("backoff", [-1, True, acta.FOREVER, float("nan"), {"initial": 1, "max": None}], ids=str)
def test_a_backoff_that_is_no_duration_is_refused(queue, backoff):
    with pytest.raises(ValueError, match=r"backoff.* must be"):
        queue.enqueue(backoff=backoff)


def test_an_outbox_takes_a_backoff_in_seconds(queue, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.execute("CREATE TABLE acta_outbox (namespace, name, payload, lane, dedup_key, options)")
        queue.enqueue_in(connection, backoff={"initial": 0.5, "max": 60})
        (options,) = connection.execute("SELECT options FROM acta_outbox").fetchone()
    assert json.loads(options)["backoff"] == {"initial": "500ms", "max": "60000ms"}
