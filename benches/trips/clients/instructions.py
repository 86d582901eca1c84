"""Thousands of PostgreSQL's instructions for the Python client's calls, which Callgrind counts for each round trip.

Under Callgrind, timers fire during most jobs. So for a whole job, a run at full speed decides which trips count.
"""

import uuid
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path

from support.application import NAME, POLL_S
from support.counting import Kind, typical
from support.postgres_proxy import Trip

from ..ledger import ROBOT, SUCCESS, Job
from .bench import WARM_UP_JOBS, Bench, Cost, Figure, at_low_rate, create_queue, describe, in_bulk
from .round_trips import typical_drain, typical_job

LANGUAGE = "Python"
ROUNDS, BULK_JOBS, DRAINS = 15, 25, 3
MANY_NAMES = 50


def thousands(reports: Path, trip: Trip) -> float:
    texts = [(reports / f"report.{backend}.{number}").read_text() for backend, number in trip.answers]
    return sum(int(text.rpartition("totals: ")[2]) for text in texts) / 1000


def by_kind(reports: Path, trips: list[Trip]) -> dict[Kind, list[float]]:
    """The instructions of each trip, in descending order."""
    amounts = defaultdict(list)
    for trip in trips:
        amounts[tuple(trip.statements)].append(thousands(reports, trip))
    return {kind: sorted(each, reverse=True) for kind, each in amounts.items()}


def priced(kinds: Counter[Kind], reports: Path, rounds: list[list[Trip]]) -> Cost:
    """The lowest price of each of these trips, because a connection pays for planning in its first calls.

    Trips of one kind go by rank, as a claim costs less if it is empty.
    """
    amounts, cost = [by_kind(reports, trips) for trips in rounds], []
    for kind, count in kinds.items():
        if not kind:  # It only prepares a statement, which each connection does once.
            continue
        seen = [each[kind] for each in amounts if kind in each]
        assert seen, f"no round under Callgrind has run {describe(kind)}"
        for rank in range(count):
            cost.append((min(each[min(rank, len(each) - 1)] for each in seen), describe(kind)))
    return cost


def low_rate(bench: Bench, cleanup: ExitStack) -> Cost:
    with ExitStack() as at_full_speed:
        kinds = typical_job(LANGUAGE, bench, at_full_speed)
    ledger, reports = bench.profiled
    return priced(kinds, reports, at_low_rate(cleanup, ledger, LANGUAGE, ROUNDS))


def bulk(bench: Bench, cleanup: ExitStack) -> Cost:
    with ExitStack() as at_full_speed:
        kinds = typical_drain(LANGUAGE, BULK_JOBS, bench, at_full_speed)
    ledger, reports = bench.profiled
    shares: defaultdict[str, float] = defaultdict(float)
    for amount, cause in priced(kinds, reports, in_bulk(cleanup, ledger, LANGUAGE, BULK_JOBS, DRAINS)):
        shares[cause] += amount / BULK_JOBS
    return [(amount, cause) for cause, amount in shares.items()]


@cache
def single_calls(bench: Bench, names: int) -> dict[str, Cost]:
    """The client adds. A worker would join its settle with a claim, so those two are sent here, with its headers."""
    ledger, reports = bench.profiled
    queue = create_queue(ledger, f"plain/names-{names}")
    job_names = [NAME, *(f"name-{number}" for number in range(1, names))]
    queue.add(*({"name": name} for name in job_names))
    queue.settle(queue.claim(names), SUCCESS)
    held: list[Job] = []

    def claim() -> None:
        body = {"robot": ROBOT, "names": job_names, "protocol": "4", "wait": f"{POLL_S}s"}
        headers = {"Idempotency-Key": uuid.uuid4().hex, "Acta-Reports-Timeouts": "true"}
        held[:] = queue.client.call("POST", f"{queue.path}/claim", body, **headers)["items"]

    with ExitStack() as cleanup:
        add = partial(ledger.application(cleanup, LANGUAGE).add, queue.name)
        life: dict[str, Callable[[], None]] = {
            "add": add,
            "claim": claim,
            "settle": partial(queue.settle, held, SUCCESS),
        }
        for action in [*life.values()] * WARM_UP_JOBS:
            action()
        lives = [{call: ledger.count(action) for call, action in life.items()} for _ in range(ROUNDS)]
    rounds = {call: [trips[call] for trips in lives] for call in life}
    return {call: priced(typical(trips), reports, trips) for call, trips in rounds.items()}


def one_call(call: str, names: int, bench: Bench, _: ExitStack) -> Cost:
    return single_calls(bench, names)[call]


FIGURES = [
    Figure("client, PostgreSQL: a job at a low rate", low_rate),
    Figure("client, PostgreSQL: a job in bulk", bulk),
    *(Figure(f"client, PostgreSQL: one {call}", partial(one_call, call, 1)) for call in ("add", "claim", "settle")),
    Figure(f"client, PostgreSQL: a claim for {MANY_NAMES} job names", partial(one_call, "claim", MANY_NAMES)),
]
