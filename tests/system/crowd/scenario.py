"""Adds the idle queues and the failed jobs to a run, and then restarts, cancels and erases those jobs."""

import sys
from dataclasses import dataclass
from functools import partial

from support import wait_for

from .. import scenario
from ..cluster import Cluster
from ..history import Evidence, read, record
from ..workload import BULK, MIXED
from .actors import ADDER, SHARED_LANES, idle_queue

ACTIONS = "restart", "cancel", "erase"
BATCH = 500
# A lane fails one job for each claim, so most jobs are spread over many lanes of their own.
OWN_LANES, JOBS_PER_SHARED = 1000, 25


@dataclass
class Size:
    queues: int
    jobs: int


SMALL, FULL = Size(queues=20, jobs=100), Size(queues=200, jobs=10_000)


def run(cluster: Cluster, seed: str, size: Size) -> Evidence:
    return scenario.run(cluster, seed, 0, partial(act_in_bulk, size), partial(prepare, size))


def prepare(size: Size, cluster: Cluster, seed: str) -> None:
    for number in range(size.queues):
        cluster.api.call(f"/queues/{idle_queue(number)}/items", {"items": [{"name": "later", "runAt": "5h"}]}, "later")
    add_failures(cluster, size.jobs)
    for role, process, queue in ("adder", ADDER, MIXED), ("waiter", "waiter-crowd", str(size.queues)):
        arguments = role, process, seed, queue, cluster.api.token
        cluster.commands[process] = [sys.executable, "-m", "system.crowd.actors", *arguments]


def lane_of(number: int) -> str:
    if number % JOBS_PER_SHARED:
        return f"{BULK}-{number % OWN_LANES}"
    return SHARED_LANES[number // JOBS_PER_SHARED % len(SHARED_LANES)]


def add_failures(cluster: Cluster, count: int) -> None:
    """No worker claims their name, so once restarted they hold up their lanes until they are cancelled."""

    def post(route: str, **body: object) -> dict:
        status, answer = cluster.api.send(f"/queues/{MIXED}/{route}", body)
        assert status < 300, answer
        return answer

    items = [{"name": BULK, "key": f"{BULK}-{n}", "lane": lane_of(n), "payload": {"order": n}} for n in range(count)]
    for first in range(0, count, BATCH):
        post("items", items=items[first : first + BATCH])
    failure = {"outcome": "failed", "kind": "business"}
    while jobs := post("claim", robot="test", names=[BULK], count=BATCH, lease="1h").get("items"):
        post("settle", robot="test", settlements=[{"id": job["id"], "fence": job["fence"], **failure} for job in jobs])


def act_in_bulk(size: Size, cluster: Cluster) -> None:
    def count(kind: str, **fields: str) -> int:
        events = read(cluster.folder / "history.jsonl")
        return sum(event["event"] == kind and fields.items() <= event.items() for event in events)

    def wait_for_another(kind: str, **fields: str) -> None:
        before = count(kind, **fields)
        wait_for(f"another event {kind} {fields}", lambda: count(kind, **fields) > before, 0.1)

    wait_for("a claim in every idle queue", lambda: count("waiting") == size.queues, 0.2)
    wait_for_another("end", role="library")
    record(cluster.folder, "bulk-began")
    for action in ACTIONS:
        # The action begins as that add's jobs start.
        wait_for_another("added", actor=ADDER)
        status, answer = cluster.api.send(f"/jobs/bulk/{action}", {"filter": {"queue": MIXED, "name": BULK}})
        answer.pop("ids", None)
        record(cluster.folder, "bulk", action=action, jobs=size.jobs, status=status, answer=answer)
        assert status < 300, f"{action}: {answer}"
    # An add that an action has held up is answered by now.
    wait_for_another("added", actor=ADDER)
    record(cluster.folder, "bulk-ended")
