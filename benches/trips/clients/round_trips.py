"""The round trips to PostgreSQL of whole jobs and of idle workers."""

import time
from collections import Counter
from contextlib import ExitStack
from functools import partial

from support.application import LANGUAGES
from support.counting import Kind, kinds_of, typical

from .bench import QUEUE, WARM_UP_JOBS, Bench, Cost, Figure, at_low_rate, describe, in_bulk

SINGLE_JOBS, BULK_JOBS, DRAINS = 21, 100, 5
MANY = 20
# A multiple of the periods of the polls, the heartbeats and the other timers.
WATCH_S = 30


def cost_of(kinds: Counter[Kind], factor: float = 1) -> Cost:
    return [(count * factor, describe(kind)) for kind, count in kinds.items()]


def typical_job(language: str, bench: Bench, cleanup: ExitStack, **options: int) -> Counter[Kind]:
    return typical(at_low_rate(cleanup, bench.ledger(cleanup), language, SINGLE_JOBS, **options))


def low_rate(language: str, bench: Bench, cleanup: ExitStack) -> Cost:
    return cost_of(typical_job(language, bench, cleanup))


def with_free_slots(language: str, bench: Bench, cleanup: ExitStack) -> Cost:
    """The worker polls for its other slots while the job runs."""
    return cost_of(typical_job(language, bench, cleanup, concurrency=4))


def private_job(language: str, bench: Bench, cleanup: ExitStack) -> Cost:
    """The application has a database URL, and the job three steps and a line in its log."""
    ledger = bench.ledger(cleanup)
    application = ledger.application(cleanup, language, is_private=True)
    application.start_workers([QUEUE])
    job = partial(application.run_job, QUEUE, steps=3, lines=1)
    return cost_of(typical([ledger.count(job) for _ in range(WARM_UP_JOBS + SINGLE_JOBS)][WARM_UP_JOBS:]))


def typical_drain(language: str, jobs: int, bench: Bench, cleanup: ExitStack) -> Counter[Kind]:
    return typical(in_bulk(cleanup, bench.ledger(cleanup), language, jobs, DRAINS))


def bulk(language: str, bench: Bench, cleanup: ExitStack) -> Cost:
    return cost_of(typical_drain(language, BULK_JOBS, bench, cleanup))


def idle(language: str, workers: int, queues: int, bench: Bench, cleanup: ExitStack) -> Cost:
    """The server runs no background loops, so the workers cause every trip."""
    ledger, names = bench.ledger(cleanup), [f"plain/q{number}" for number in range(queues)]
    application = ledger.application(cleanup, language)
    for name in names:
        application.add(name)
    application.start_workers(names, workers)
    application.await_runs(queues)
    # A worker's rare timers also fire at its start. They must come again in the middle of the watch, not at its end.
    time.sleep(WATCH_S / 3)
    trips = ledger.watch(WATCH_S)
    # The workers are still there.
    application.run_job(names[-1])
    return cost_of(kinds_of(trips), 1 / WATCH_S)


JOBS = [
    Figure(f"trips, {language}: {title}", partial(measure, language))
    for language in LANGUAGES
    for title, measure in (
        ("a job at a low rate", low_rate),
        ("a job at a low rate, with 4 slots", with_free_slots),
        (f"{BULK_JOBS} jobs in bulk", bulk),
        ("three steps through a private server", private_job),
    )
]
IDLE = [
    Figure(f"idle trips, {language}: {title}, each second", partial(idle, language, workers, queues))
    for language in LANGUAGES
    for title, workers, queues in (
        ("a worker", 1, 1),
        (f"{MANY} workers", MANY, 1),
        (f"a worker on {MANY} queues", 1, MANY),
    )
]
