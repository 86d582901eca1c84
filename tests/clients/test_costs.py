"""What the clients cost PostgreSQL, in statements and in buffers."""

import re
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from math import lcm

import httpx
import psycopg
import pytest
from stage import IS_LONG

from support import TIMEOUT, eventually
from support.application import LANGUAGES, NAME, POLL_S, START_S
from support.counting import CountedLedger, summary, typical
from support.postgres import Postgres

QUEUE = "plain/q"
# A queue for each client, so that one test can serve both.
QUEUES = {language: f"plain/{language.lower()}" for language in LANGUAGES}
CLAIM, SEARCH, MAINTENANCE = r"\b_claim\(", r"\b_(claim|look_out)\(", r"\b_due_queues\("
# PostgreSQL reads its catalogs until each of the server's connections has planned a statement five times.
WARM_UP_CALLS = 20
WATCH_S = 3 * POLL_S
HEARTBEAT_S = 5


@pytest.fixture(scope="module")
def postgres(tmp_path_factory):
    settings = "fsync=off", "autovacuum=off", "shared_preload_libraries=pg_stat_statements"
    with closing(
        Postgres(tmp_path_factory.mktemp("postgres") / "log", *settings, "pg_stat_statements.track=all")
    ) as server:
        server.create()
        yield server


@pytest.fixture
def ledger(stack, postgres, tmp_path):
    """Its server runs no background loops, so the clients cause every statement."""
    return CountedLedger(stack, postgres, tmp_path)


@pytest.fixture
def maintained(stack, postgres, tmp_path):
    return CountedLedger(stack, postgres, tmp_path, has_loops=True)


def call(ledger, method, path, body=None, **headers):
    url = f"{ledger.server.url}/queues/{path}"
    response = httpx.request(method, url, json=body, headers=headers, timeout=TIMEOUT, trust_env=False, verify=False)
    response.raise_for_status()
    return response.json() if response.content else None


def add(ledger, queue, items):
    call(ledger, "POST", f"{queue}/items", {"items": items})


def claim(ledger, queue, **fields):
    body = {"robot": "test", "lease": "1h", **fields}
    return call(ledger, "POST", f"{queue}/claim", body, **{"Idempotency-Key": uuid.uuid4().hex})["items"]


def settle(ledger, queue, jobs):
    settlements = [{"id": job["id"], "fence": job["fence"], "outcome": "succeeded"} for job in jobs]
    call(ledger, "POST", f"{queue}/settle", {"robot": "test", "settlements": settlements})


def matching(pattern, trips):
    return sum(bool(re.search(pattern, statement)) for trip in trips for statement in trip.statements)


@dataclass
class Reads:
    """The buffers of some calls by statement, and of the statements within them."""

    calls: Counter
    outer: Counter
    inner: Counter
    ids: set

    def __str__(self):
        outer = [f"{buffers:7} in {self.calls[text]:4} of {text}" for text, buffers in self.outer.most_common(10)]
        inner = [f"{buffers:7} within them for {text}" for text, buffers in self.inner.most_common(12)]
        return "\n".join(["", *outer, *inner])


def reads_of(ledger, action, only=None):
    """`only` has the `ids` of the statements that count."""
    with psycopg.connect(ledger.direct_url, autocommit=True) as database:
        database.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        database.execute("SELECT pg_stat_statements_reset()")
        action()
        rows = database.execute(
            "SELECT queryid, query, toplevel, calls, shared_blks_hit + shared_blks_read FROM pg_stat_statements "
            "WHERE query NOT LIKE '%pg_stat_statements%'"
        ).fetchall()
    reads = Reads(Counter(), Counter(), Counter(), {row[0] for row in rows})
    for query_id, text, is_outer, calls, buffers in rows:
        if only is None or query_id in only:
            (reads.outer if is_outer else reads.inner)[summary(text)] += buffers
            reads.calls[summary(text)] += calls
    return reads


@pytest.mark.skipif(not IS_LONG, reason="runs in ./test long")
def test_a_job_reads_as_much_late_under_an_old_snapshot_as_early(stack, maintained):
    """Receipts expire and jobs are pruned. The records of adds stay, because they last for at least an hour."""
    early_jobs, late_jobs, counted_jobs, lease_s = 400, 2000, 10, 2
    applications = {queue: maintained.application(stack, language) for language, queue in QUEUES.items()}
    for queue, application in applications.items():
        call(maintained, "PATCH", queue, {"lease": f"{lease_s}s", "retention": "0s"})
        application.start_workers([queue])
    holder = stack.enter_context(psycopg.connect(maintained.direct_url))
    holder.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")

    def await_pruning():
        eventually(lambda: not any(any(call(maintained, "GET", queue)["states"].values()) for queue in applications))

    def run_many(jobs):
        for _ in range(jobs // len(applications)):
            for queue, application in applications.items():
                application.add(queue)
        for application in applications.values():
            application.await_runs(jobs // len(applications))
        await_pruning()
        time.sleep(lease_s)

    def run_singly():
        for _ in range(counted_jobs):
            for queue, application in applications.items():
                maintained.count(lambda application=application, queue=queue: application.run_job(queue))

    def measure():
        reads = reads_of(maintained, run_singly)
        return reads.outer.total() / counted_jobs / len(applications), reads

    run_many(early_jobs)
    # The first round also removes what the many jobs have left.
    run_singly()
    early, early_reads = measure()
    run_many(late_jobs - early_jobs)
    # Every ten seconds, maintenance reads some indexes from their start and moves its watermarks.
    for _ in range(8):
        late, late_reads = measure()
        if late <= 1.25 * early:
            break
    assert late <= 1.25 * early, f"early: {early_reads}\nlate: {late_reads}"


@pytest.mark.parametrize("concurrency", [1, 4])
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_job_at_a_low_rate_takes_two_trips_and_at_most_one_empty_search(stack, ledger, language, concurrency):
    """The add carries the claim. The claim within a settle is a search too."""
    application = ledger.application(stack, language)
    application.start_workers([QUEUE], concurrency=concurrency)
    rounds = [ledger.count(lambda: application.run_job(QUEUE)) for _ in range(2 * WARM_UP_CALLS)]
    trips = list(typical(rounds[WARM_UP_CALLS:]).elements())
    functions = [re.search(r"acta\.(\w+)\(", trip[0])[1] for trip in trips]
    assert sorted(functions) == ["_add", "_settle_wave"]
    assert 1 <= sum(bool(re.search(SEARCH, statement)) for trip in trips for statement in trip) <= 2


def test_a_repeated_poll_does_not_wait_for_the_jobs_that_it_holds(ledger):
    """The first request has left the queue idle until the end of this lease, which the repeat must not await."""
    body = {"robot": "test", "count": 4, "lease": "900ms", "wait": "3s"}
    for _ in range(10):
        add(ledger, QUEUE, [{}])
        headers = {"Idempotency-Key": uuid.uuid4().hex, "Acta-Keeps-Polling": "true"}
        first, again = (call(ledger, "POST", f"{QUEUE}/claim", body, **headers)["items"] for _ in range(2))
        assert [job["fence"] for job in first + again] == [1, 1]
        settle(ledger, QUEUE, again)


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_step_or_a_log_line_takes_one_trip_of_one_statement(stack, ledger, language):
    application = ledger.application(stack, language)
    application.start_workers([QUEUE])
    rounds = [ledger.count(lambda: application.run_job(QUEUE, steps=5, lines=4)) for _ in range(WARM_UP_CALLS)]
    trips = typical(rounds[WARM_UP_CALLS // 2 :])
    assert trips.total() == 2 + 5 + 4
    assert [(len(trip), count) for trip, count in trips.items() if "_append_log(" in trip[0]] == [(1, 4)]


def test_a_wait_for_a_result_reads_its_job_once_a_second(ledger):
    [job] = call(ledger, "POST", f"{QUEUE}/items", {"items": [{}]})["items"]
    with ThreadPoolExecutor() as pool:
        url = f"{ledger.server.url}/jobs/{job['id']}?wait=60s"
        waiting = pool.submit(httpx.get, url, timeout=TIMEOUT, trust_env=False, verify=False)
        eventually(lambda: any("LISTEN acta" in "".join(trip.statements) for trip in ledger.proxy.trips))
        time.sleep(POLL_S)
        statements = sum(len(trip.statements) for trip in ledger.watch(WATCH_S))
        settle(ledger, QUEUE, call(ledger, "POST", f"{QUEUE}/claim", {"robot": "test"})["items"])
        assert waiting.result().json()["status"] == "succeeded"
    assert statements / WATCH_S <= 20


@pytest.mark.parametrize("language", LANGUAGES)
def test_twenty_idle_workers_add_at_most_ten_trips_a_second(stack, maintained, language):
    application = maintained.application(stack, language)
    application.add(QUEUE)
    # Whole periods of both the polls and the heartbeats, so that the count does not depend on when the watch begins.
    seconds = lcm(POLL_S, HEARTBEAT_S)
    # The server's own trips count only once its loops are running.
    eventually(lambda: matching(MAINTENANCE, maintained.trips_since(0)) >= 2)
    alone = len(maintained.watch(seconds)) / seconds
    application.start_workers([QUEUE], 20)
    application.await_runs(1)
    time.sleep(START_S)
    trips = maintained.watch(seconds)
    statements = Counter(summary(statement) for trip in trips for statement in trip.statements)
    assert len(trips) / seconds - alone <= 10, "\n".join(
        f"{count} of {text}" for text, count in statements.most_common()
    )
    application.run_job(QUEUE)


@pytest.mark.parametrize("language", LANGUAGES)
def test_an_idle_poll_does_not_read_the_delayed_jobs_of_other_names(stack, ledger, language):
    """Both queues are in one ledger, so their indexes have the same depth."""
    for queue in "plain/clear", "plain/crowded":
        add(ledger, queue, [{"name": NAME}])
        settle(ledger, queue, claim(ledger, queue))
    add(ledger, "plain/crowded", [{"name": "other", "runAt": f"{86_400 + number}s"} for number in range(8000)])

    def warm_up():
        """Side by side, so that the server uses all of its connections."""
        poll = partial(claim, ledger, names=[NAME], wait="10ms", explain="reasons")
        with ThreadPoolExecutor(6) as pool:
            assert not any(pool.map(poll, ["plain/clear", "plain/crowded"] * 3 * WARM_UP_CALLS))

    # A worker's other statements are new to the connections, so they would add reads of the catalogs.
    of_polls = reads_of(ledger, warm_up).ids

    def measure(queue):
        """The buffers for one call of each statement, which do not depend on how many polls there were."""

        def poll():
            application.start_workers([queue])
            eventually(lambda: matching(SEARCH, ledger.trips_since(first)))
            time.sleep(2 * POLL_S)

        first = len(ledger.proxy.trips)
        with closing(ledger.application(stack, language)) as application:
            reads = reads_of(ledger, poll, only=of_polls)
        return sum(buffers / reads.calls[text] for text, buffers in reads.outer.items()), reads

    (clear, clear_reads), (crowded, crowded_reads) = measure("plain/clear"), measure("plain/crowded")
    assert 0 < crowded <= 1.2 * clear, f"clear: {clear_reads}\ncrowded: {crowded_reads}"


def reach_concurrency_limit(ledger, queue, _robot):
    call(ledger, "PUT", f"{queue}/limits/limit", {"concurrency": 1})
    running = claim(ledger, queue)
    return lambda: settle(ledger, queue, running)


def use_up_rate_limit(ledger, queue, _robot):
    """Nothing announces the end of this hold."""
    period_s = 2 * WATCH_S
    call(ledger, "PUT", f"{queue}/limits/limit", {"rate": f"1/{period_s}s"})
    settle(ledger, queue, claim(ledger, queue))
    free_at = time.monotonic() + period_s
    return lambda: time.sleep(max(free_at - time.monotonic(), 0))


def pause_robot(ledger, queue, robot):
    settle(ledger, queue, claim(ledger, queue))
    call(ledger, "POST", f"{queue}/robots/{robot}/pause", {})
    return lambda: call(ledger, "POST", f"{queue}/robots/{robot}/resume", {})


@pytest.mark.parametrize("hold", [reach_concurrency_limit, use_up_rate_limit, pause_robot])
def test_a_worker_waits_quietly_for_jobs_that_are_held_back(stack, maintained, hold):
    applications, releases = [], []
    for language, queue in QUEUES.items():
        applications.append(maintained.application(stack, language))
        applications[-1].add_many(queue, 2)
    for application, queue in zip(applications, QUEUES.values(), strict=True):
        releases.append(hold(maintained, queue, f"{application.language}-0"))
        application.start_workers([queue])
    time.sleep(POLL_S)
    claims = matching(CLAIM, maintained.watch(WATCH_S))

    for release in releases:
        release()
    first = len(maintained.proxy.trips)
    for application in applications:
        application.await_runs(1)
    # Unlike seconds, the passes of maintenance slow down with the machine.
    assert matching(MAINTENANCE, maintained.trips_since(first)) <= 3
    # The patterns must still match the statements.
    assert matching(MAINTENANCE, maintained.proxy.trips) and matching(CLAIM, maintained.proxy.trips)
    # Only a claim gives the reason for a worker's warning.
    assert claims <= len(applications)


def test_a_claim_probes_each_job_name_once(ledger):
    names = [NAME, *(f"name-{number}" for number in range(49))]

    def measure(queue, names):
        add(ledger, queue, [{"name": name} for name in names])
        settle(ledger, queue, claim(ledger, queue, count=len(names)))
        rounds, held = [], []
        for _ in range(WARM_UP_CALLS):
            add(ledger, queue, [{"name": NAME}])
            rounds.append(reads_of(ledger, lambda: held.extend(claim(ledger, queue, names=names))))
            settle(ledger, queue, [held.pop()])
        return min(rounds, key=lambda reads: reads.outer.total())

    # Retried and fresh jobs of another queue give both of the claim's indexes two levels.
    add(ledger, "plain/other", [{"name": "other"}] * 2000)
    releases = [{"id": job["id"], "fence": 1, "outcome": "release"} for job in claim(ledger, "plain/other", count=1000)]
    call(ledger, "POST", "plain/other/settle", {"robot": "test", "settlements": releases})
    many, one = measure("plain/many", names), measure("plain/one", [NAME])
    # Each further name needs one probe of an index with two levels. The margin leaves room to look up its number.
    probe_buffers = 2
    unavoidable = one.outer.total() + probe_buffers * (len(names) - 1)
    assert many.outer.total() <= 1.5 * unavoidable, f"one name: {one}\nmany names: {many}"
