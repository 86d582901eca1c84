"""Jobs that stream tokens, with a worker and a reader in two processes that share a database, beside DBOS."""

import asyncio
import os
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
from comparison import command_line
from dbos import DBOSClient
from private import new_ledger

import acta

HERE = Path(__file__).resolve().parent
JOBS, LONG_STREAM, IDLE_READERS, IDLE_S = 20, 100_000, 1000, 45
PACED = 150, 0.02


class Acta:
    tokens = 5000

    def __init__(self, url: str) -> None:
        self.client = acta.Client(url)

    def close(self) -> None:
        self.client.close()

    def add(self, count: int, interval_s: float = 0) -> str:
        return self.client.queue("plain/bench").enqueue([count, interval_s]).id

    def finish(self, job: str) -> None:
        self.client.result(job)

    def read(self, job: str) -> Iterator[float]:
        return (event.value for event in self.client.stream(job) if event.type == "data")


class Dbos:
    tokens = 500

    def __init__(self, url: str) -> None:
        self.client = DBOSClient(system_database_url=url, use_listen_notify=True)

    def close(self) -> None:
        self.client.destroy()

    def add(self, count: int, interval_s: float = 0) -> str:
        return self.client.enqueue({"queue_name": "bench", "workflow_name": "job"}, count, interval_s).workflow_id

    def finish(self, job: str) -> None:
        self.client.retrieve_workflow(job).get_result(polling_interval_sec=0.02)

    def read(self, job: str) -> Iterator[float]:
        return self.client.read_stream(job, "tokens")


def start(
    cleanup: ExitStack, server: str | None, product: type[Acta | Dbos], command: list[str]
) -> tuple[Acta | Dbos, str]:
    url = cleanup.enter_context(new_ledger(server)).replace("postgres://", "postgresql://", 1)
    worker = cleanup.enter_context(subprocess.Popen([*command, url], stdout=subprocess.PIPE))
    cleanup.callback(worker.kill)
    assert worker.stdout and worker.stdout.readline()
    return cleanup.enter_context(closing(product(url))), url


def rate_and_delay(product: Acta | Dbos) -> tuple[float, float]:
    for count in (10, product.tokens):
        began = time.monotonic()
        for job in (jobs := [product.add(count) for _ in range(JOBS)]):
            product.finish(job)
    rate = JOBS * product.tokens / (time.monotonic() - began)
    tokens = list(product.read(jobs[-1]))
    if len(tokens) != product.tokens or tokens != sorted(tokens):
        raise SystemExit("a stream is wrong")
    return rate, statistics.median(time.monotonic() - token for token in product.read(product.add(*PACED))) * 1000


def print_growth(product: Acta) -> None:
    """A full buffer holds the handler back, so the tokens' times show the rate of appending."""
    product.finish(job := product.add(LONG_STREAM))
    began = time.monotonic()
    events = [event for event in product.client.stream(job) if event.type == "data"]
    print(f"\nOne job with {LONG_STREAM:,} events is read at {LONG_STREAM / (time.monotonic() - began):,.0f} a second.")
    for first in (10_000, LONG_STREAM - 30_000):
        began = time.monotonic()
        for _ in range(20):
            next(product.client.stream(job, after=events[first].cursor))
        resume_ms, rate = (time.monotonic() - began) * 50, 20_000 / (events[first + 20_000].value - events[first].value)
        print(f"From event {first:,}: {rate:,.0f} appended a second, and {resume_ms:.1f} ms for a resumed page.")


async def print_idle_load(url: str) -> None:
    async def follow(job: str) -> None:
        async for _ in client.stream(job):
            opened.add(job)

    async def transactions_a_second() -> float:
        query = "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()"
        with psycopg.connect(url, autocommit=True) as database:
            await asyncio.sleep(30)  # Readers wait less at first, and PostgreSQL reports late.
            [(before,)] = database.execute(query)
            await asyncio.sleep(IDLE_S)
            [(after,)] = database.execute(query)
        return float(after - before) / IDLE_S

    opened: set[str] = set()
    async with acta.AsyncClient(url) as client:
        jobs = await client.queue("plain/idle").enqueue_many([{}] * IDLE_READERS)
        without = await transactions_a_second()
        readers = [asyncio.create_task(follow(job.id)) for job in jobs]
        load = await transactions_a_second() - without
        print(f"{len(opened):,} idle readers add {load:.1f} transactions a second.")
        for reader in readers:
            reader.cancel()


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("url", help="a PostgreSQL URL whose user may create databases")
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    python, node = [sys.executable, str(HERE / "streams_worker.py")], ["node", str(HERE / "streams.mjs")]
    rows: dict[str, tuple[str | None, type[Acta | Dbos], list[str]]] = {
        "DBOS": (args.url, Dbos, [*python, "dbos"]),
        "Python": (args.url, Acta, [*python, "acta"]),
        "TypeScript": (args.url, Acta, node),
        "Python, on SQLite": (None, Acta, [*python, "acta"]),
    }
    rounds: dict[str, list[tuple[float, float]]] = {title: [] for title in rows}
    for _ in range(args.rounds):
        for title, row in rows.items():
            with ExitStack() as cleanup:
                rounds[title].append(rate_and_delay(start(cleanup, *row)[0]))
    print("| Worker | Tokens/s | Range | Delay, ms |\n| --- | ---: | ---: | ---: |")
    for title, results in rounds.items():
        rate, delay_ms = map(statistics.median, zip(*results, strict=True))
        print(f"| {title} | {rate:,.0f} | {min(results)[0]:,.0f} to {max(results)[0]:,.0f} | {delay_ms:.1f} |")
    with ExitStack() as cleanup:
        product, url = start(cleanup, *rows["TypeScript"])
        assert isinstance(product, Acta)
        print_growth(product)
        asyncio.run(print_idle_load(url))


if __name__ == "__main__":
    main()
