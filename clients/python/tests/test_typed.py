"""Which jobs are typed, and so wait for a newer worker if their payload is refused."""

import asyncio
import copy
import json
import pickle
from contextlib import closing

import httpx
import pytest

import acta
from databases import PostgresServer, create_outbox, database, with_dbapi
from endings import endings
from support import TIMEOUT, background, eventually, run


def greet(name: str, title: str | None = None):
    return title or name


def greet_as_before(name: str):
    return name


def task_of(queue, **options):
    return acta.Worker(queue).task(name="greet", **options)(greet)


def older_worker(queue, **options):
    worker = acta.Worker(queue, **options)
    worker.task(name="greet")(greet_as_before)
    return worker


def marks(server, queue):
    """Claim the queue's greetings, and return which are typed."""
    claim = {"robot": "test", "count": 10, "names": ["greet"]}
    items = httpx.post(f"{server.url}/queues/{queue.name}/claim", json=claim).raise_for_status().json()["items"]
    return [item.get("plan", {}).get("typed", False) for item in items]


def spawn(queue, items):
    queue.enqueue(name="parent")
    with closing(queue.items(names=["parent"])) as parents, next(parents) as parent:
        parent.spawn("children", items, detached=True)


ROUTES = {
    "enqueue": lambda queue, task: task.enqueue("Ada"),
    "enqueue_async": lambda queue, task: asyncio.run(task.enqueue_async("Ada")),
    "enqueue_many": lambda queue, task: queue.enqueue_many([task.item("Ada")]),
    "keywords": lambda queue, task: queue.enqueue(**task.item("Ada")),
    "copy": lambda queue, task: queue.enqueue_many([{**task.item("Ada"), "key": "k"}]),
    "attachments": lambda queue, task: task.using(attachments={"note.txt": b"hello"}).enqueue("Ada"),
    "spawn": lambda queue, task: spawn(queue, [task.item("Ada")]),
}


@pytest.mark.parametrize("route", ROUTES)
def test_a_task_marks_its_job(server, queue, route):
    ROUTES[route](queue, task_of(queue))
    assert marks(server, queue) == [True]


def test_a_shared_request_keeps_each_callers_mark(server, proxy, proxied, monkeypatch):
    async def enqueue_together():
        http, path = proxied._http, proxied._path
        sharing = http.sharing.get()
        # The group is sent when these two calls end.
        with sharing.enter(http.call, path, [{}], None), sharing.enter(http.call, path, [{}], None):
            calls = asyncio.gather(task.enqueue_async("Ada"), task.using(typed=False).enqueue_async("Bob"))
            await asyncio.sleep(0)
        await calls

    monkeypatch.setattr("acta._sharing.lines._MAX_WAIT", TIMEOUT)
    task = task_of(proxied)
    asyncio.run(enqueue_together())
    assert (proxy.operations[0], marks(server, proxied)) == ("items?shared=true", [True, False])


def test_a_schedule_marks_its_jobs(kit):
    with acta.Client(kit.url) as client:
        queue = client.queue("mail")
        queue.schedule("hourly", "@every 1h", task_of(queue).item("Ada"))
        kit.driver().skip(3600)
        assert marks(kit, queue) == [True]


def test_the_option_overrides_the_mark(server, proxied):
    task, own = task_of(proxied), {"name": "greet", "payload": {"name": "Ada"}}
    proxied.enqueue_many([own, {**own, "typed": True}, task.using(typed=False).item("Ada")])
    assert marks(server, proxied) == [False, True, False]
    with pytest.raises(ValueError, match="typed must be True or False"):
        proxied.enqueue(typed="yes")


def test_an_item_that_was_changed_is_not_marked(server, queue):
    def invite(names: list[str]):
        pass

    task = acta.Worker(queue).task(name="greet")(invite)
    replaced, extended, nested, untouched = (task.item(["Ada"]) for _ in range(4))
    replaced["payload"] = {"names": 1}
    extended["payload"]["other"] = 1
    nested["payload"]["names"].append(1)
    of_other_task = {**acta.Worker(queue).task(invite).item(["Ada"]), "name": "greet"}
    queue.enqueue_many([replaced, extended, nested, of_other_task, untouched])
    assert marks(server, queue) == [False, False, False, False, True]


def test_an_item_shows_no_mark(queue):
    """A mark would outlast a change of the payload, also in an item that a step has saved."""
    item = task_of(queue).item("Ada")
    plain = {"name": "greet", "payload": {"name": "Ada"}, "task_queue": queue.name}
    assert item == copy.deepcopy(item) == json.loads(json.dumps(item)) == plain
    assert type(pickle.loads(pickle.dumps(item))["payload"]) is dict


def test_middleware_neither_sees_nor_removes_the_mark(server, queue):
    class Wrapping:
        def enqueue(self, _, items):
            seen.append((set(items[0]), type(items[0]["payload"])))
            items[0] = {"name": items[0]["name"], "payload": [items[0]["payload"]]}

    seen = []
    with acta.Client(middleware=[Wrapping(), acta.Encryption("A" * 43 + "=")]) as client:
        task_of(client.queue(queue.name)).enqueue("Ada")
    assert (seen, marks(server, queue)) == ([({"name", "payload", "metadata"}, dict)], [True])


def test_a_transaction_marks_its_job(tmp_path, queue):
    with database("postgres", None) as url, closing(PostgresServer(tmp_path, url)) as server:
        with with_dbapi(url) as connection:
            task_of(queue).enqueue_in(connection, "Ada")
        assert marks(server, queue) == [True]


@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_a_job_from_an_outbox_waits_for_a_newer_worker(server, tmp_path, queue, kind):
    with database(kind, tmp_path) as url:
        create_outbox(url)
        with with_dbapi(url) as connection:
            task_of(queue, key="typed").enqueue_in(connection, "Ada", "Dr")
            task_of(queue, key="untyped", typed=False).enqueue_in(connection, "Ada", "Dr")
        run(*server.command, "outbox", "relay", "--source", url, "--until-idle")
    older_worker(queue).run(wait=0)
    assert {job.key: job.state == "failed" for job in queue.find()} == {"typed": False, "untyped": True}


def test_the_kit_delivers_an_outboxs_job_with_its_mark(kit, tmp_path):
    with database("sqlite", tmp_path) as url, acta.Client(kit.url) as client:
        create_outbox(url)
        queue = client.queue("mail")
        with with_dbapi(url) as connection:
            task_of(queue).enqueue_in(connection, "Ada")
        kit.assert_enqueued("greet")
        assert marks(kit, queue) == [True]


def test_a_refused_payload_is_given_back_and_is_no_error(client, queue, caplog):
    job = task_of(queue).enqueue("Ada", "Dr")
    older_worker(queue).run(wait=0)
    assert set(endings(client, job)) == {"not-started"}
    assert "is given back (not-started): greet: got an unexpected keyword argument 'title'" in caplog.text
    assert "ERROR" not in [record.levelname for record in caplog.records]


def test_a_handlers_own_refusal_is_final(client, queue):
    def refuse(_):
        raise acta.BusinessException("no such person", "invalid-payload")

    job, worker = task_of(queue).enqueue("Ada"), acta.Worker(queue)
    worker.handler("greet")(refuse)
    worker.run(wait=0)
    assert endings(client, job) == ["failed"]


def test_an_isolated_worker_gives_a_refused_payload_back(client, queue):
    typed, untyped = task_of(queue).enqueue("Ada", "Dr"), task_of(queue, typed=False).enqueue("Ada", "Dr")
    older_worker(queue, isolation=True).run(wait=0)
    assert (set(endings(client, typed)), endings(client, untyped)) == ({"not-started"}, ["failed"])


def test_under_the_kit_a_refused_payload_fails_at_once(kit):
    with acta.Client(kit.url) as client:
        queue = client.queue("mail")
        worker, task = older_worker(queue), task_of(queue)
        driven = task.enqueue("Ada", "Dr")
        kit.driver(worker, raise_errors=False).run_due()
        assert client.job(driven.id).failure.code == "invalid-payload"
        served, running = task.enqueue("Ada", "Dr"), background(worker.run)
        ended = eventually(lambda: endings(client, served))
        worker.stop()
        running.result(TIMEOUT)
        assert ended == ["failed"]
