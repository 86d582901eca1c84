"""Drain rates of the Python worker and procrastinate, and of the TypeScript worker and BullMQ, for empty jobs.

Each run gets a new database on one PostgreSQL server, which is filled and analysed first. The time covers
the worker from start to exit. All systems keep their finished jobs, and every run checks that they succeeded.
"""

import asyncio
import logging
import os
import statistics
import subprocess
import time
import uuid
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import procrastinate
import psycopg
from comparison import command_line

import acta
from acta.testing import Server

PREFETCH = 100
TYPESCRIPT_CLIENT = Path(__file__).resolve().parents[2] / "clients/typescript"


def execute(url, statement):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


@contextmanager
def database(server_url):
    name = f"acta_bench_{uuid.uuid4().hex}"
    execute(server_url, f"CREATE DATABASE {name}")
    try:
        parts = urlsplit(server_url)
        yield f"{parts.scheme}://{parts.netloc}/{name}?{parts.query}".rstrip("?")
    finally:
        execute(server_url, f"DROP DATABASE {name} WITH (FORCE)")


def checked(args, seconds, seen, succeeded):
    if sorted(seen) != list(range(args.jobs)) or succeeded != args.jobs:
        raise SystemExit(f"of {args.jobs} jobs, {len(seen)} ran and {succeeded} succeeded")
    return seconds


def drain_node(args, url, system, address, *options):
    script = Path(args.peers, "drain.mjs")
    command = ["node", script, system, address, *map(str, (args.jobs, args.concurrency, *options))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        process.stdout.readline()
        execute(url, "ANALYZE")
        return float(process.communicate("go\n")[0])


def drain_typescript(args, url, prefetch):
    with Server(database_url=url) as server:
        return drain_node(args, url, TYPESCRIPT_CLIENT, server.url, prefetch)


def drain_python(args, url, prefetch, is_async):
    with Server(database_url=url) as server, acta.Client(server.url) as client:
        queue, seen = client.queue("plain/bench"), []
        worker = acta.Worker(queue, concurrency=args.concurrency, prefetch=prefetch)
        queue.enqueue_many({"name": "noop", "payload": {"n": n}} for n in range(args.jobs))

        def noop(item):
            seen.append(item.payload["n"])

        async def async_noop(item):
            noop(item)

        worker.handler("noop")(async_noop if is_async else noop)
        execute(url, "ANALYZE")
        start = time.perf_counter()
        worker.run(wait=0)
        elapsed = time.perf_counter() - start
        return checked(args, elapsed, seen, sum(1 for _ in queue.find(status="succeeded")))


async def drain_procrastinate(args, url):
    connector = procrastinate.PsycopgConnector(conninfo=url, max_size=args.concurrency + 4)
    app, seen = procrastinate.App(connector=connector), []

    # An async task spares procrastinate the hand-over to a thread.
    @app.task(name="noop")
    async def noop(n):
        seen.append(n)

    async with app.open_async():
        await app.schema_manager.apply_schema_async()
        await noop.batch_defer_async(*({"n": n} for n in range(args.jobs)))
        execute(url, "ANALYZE")
        start = time.perf_counter()
        await app.run_worker_async(concurrency=args.concurrency, wait=False, install_signal_handlers=False)
        elapsed = time.perf_counter() - start
    return checked(
        args, elapsed, seen, execute(url, "SELECT count(*) FROM procrastinate_jobs WHERE status = 'succeeded'")
    )


def main():
    parser = command_line(__doc__, concurrency=24)
    parser.add_argument("--peers", required=True, help="the folder with the Node.js packages")
    parser.add_argument("url", help="a PostgreSQL URL whose user may create databases")
    parser.add_argument("--only", default="", help="run only the workers whose names contain this")
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    logging.getLogger("procrastinate").setLevel(logging.ERROR)

    languages = [
        {
            f"procrastinate {procrastinate.__version__}": lambda url: asyncio.run(drain_procrastinate(args, url)),
            "Python, async": lambda url: drain_python(args, url, 0, is_async=True),
            "Python, threads": lambda url: drain_python(args, url, 0, is_async=False),
            f"Python, async, prefetch {PREFETCH}": lambda url: drain_python(args, url, PREFETCH, is_async=True),
        },
        {
            "BullMQ": lambda url: drain_node(args, url, "bullmq", url),
            "TypeScript": lambda url: drain_typescript(args, url, 0),
            f"TypeScript, prefetch {PREFETCH}": lambda url: drain_typescript(args, url, PREFETCH),
        },
    ]
    systems = {name: drain for language in languages for name, drain in language.items() if args.only in name}
    rates = {name: [] for name in systems}
    for _ in range(args.rounds):
        for name, drain in systems.items():
            with database(args.url) as url:
                rates[name].append(args.jobs / drain(url))

    print(f"jobs: {args.jobs}, concurrency: {args.concurrency}, rounds: {args.rounds}")
    print(
        *(f"{key}: {execute(args.url, f'SHOW {key}')}" for key in ("server_version", "fsync", "synchronous_commit")),
        sep=", ",
    )
    print("\n| Worker | Median jobs/s | Range | Ratio |\n| --- | ---: | ---: | ---: |")
    for language in languages:
        medians = {name: statistics.median(rates[name]) for name in language if name in rates}
        for name, median in medians.items():
            spread = f"{min(rates[name]):,.0f} to {max(rates[name]):,.0f}"
            print(f"| {name} | {median:,.0f} | {spread} | {median / next(iter(medians.values())):.1f} |")


if __name__ == "__main__":
    main()
