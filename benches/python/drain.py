"""Drain rates of the Python worker and procrastinate, for no-op jobs on one PostgreSQL server.

Each run gets a new database, which is filled and analysed first. The time covers the worker from start to exit.
Both systems keep their finished jobs, and every run checks that all of them succeeded.
"""

import argparse
import asyncio
import json
import logging
import statistics
import subprocess
import tempfile
import time
import uuid
from contextlib import contextmanager
from urllib.parse import urlsplit

import procrastinate
import psycopg

import acta

PREFETCH = 100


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


@contextmanager
def serve(binary, url):
    with tempfile.TemporaryDirectory() as root:
        command = [binary, "--root", root, "--provider", "postgres", "--database-url", url, "--json"]
        subprocess.run([*command, "migrate"], check=True, stdout=subprocess.DEVNULL)
        with subprocess.Popen([*command, "serve", "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE) as server:
            try:
                yield json.loads(server.stdout.readline())["url"]
            finally:
                server.kill()


def drain_acta(args, url, prefetch):
    with serve(args.orchestrator, url) as address, acta.Client(address) as client:
        queue, seen = client.queue("plain/bench"), []
        worker = acta.Worker(queue, concurrency=args.concurrency, prefetch=prefetch)
        queue.enqueue_many({"name": "noop", "payload": {"n": n}} for n in range(args.jobs))

        @worker.handler("noop")
        def noop(item):
            seen.append(item.payload["n"])

        execute(url, "ANALYZE")
        start = time.perf_counter()
        worker.run(wait=0)
        elapsed = time.perf_counter() - start
        return elapsed, seen, sum(1 for _ in queue.find(status="succeeded"))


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
    return elapsed, seen, execute(url, "SELECT count(*) FROM procrastinate_jobs WHERE status = 'succeeded'")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("url", help="a PostgreSQL URL whose user may create databases")
    parser.add_argument("--jobs", type=int, default=4000)
    parser.add_argument("--concurrency", type=int, default=24)
    parser.add_argument("--seconds", type=float, default=45, help="repeat while another round fits into this time")
    args = parser.parse_args()
    logging.getLogger("procrastinate").setLevel(logging.ERROR)

    systems = {
        f"procrastinate {procrastinate.__version__}": lambda url: asyncio.run(drain_procrastinate(args, url)),
        "acta": lambda url: drain_acta(args, url, 0),
        f"acta, prefetch={PREFETCH}": lambda url: drain_acta(args, url, PREFETCH),
    }
    rates = {name: [] for name in systems}
    start, rounds = time.monotonic(), 0
    while not rounds or (time.monotonic() - start) * (rounds + 1) / rounds < args.seconds:
        rounds += 1
        for name, drain in systems.items():
            with database(args.url) as url:
                elapsed, seen, succeeded = drain(url)
            if sorted(seen) != list(range(args.jobs)) or succeeded != args.jobs:
                raise SystemExit(f"{name}: of {args.jobs} jobs, {len(seen)} ran and {succeeded} succeeded")
            rates[name].append(args.jobs / elapsed)

    print(f"jobs: {args.jobs}, concurrency: {args.concurrency}, rounds: {rounds}")
    print(
        *(f"{key}: {execute(args.url, f'SHOW {key}')}" for key in ("server_version", "fsync", "synchronous_commit")),
        sep=", ",
    )
    print("\n| Worker | Median jobs/s | Range | Ratio |\n| --- | ---: | ---: | ---: |")
    baseline = statistics.median(next(iter(rates.values())))
    for name, samples in rates.items():
        median = statistics.median(samples)
        print(f"| {name} | {median:,.0f} | {min(samples):,.0f} to {max(samples):,.0f} | {median / baseline:.1f} |")


if __name__ == "__main__":
    main()
