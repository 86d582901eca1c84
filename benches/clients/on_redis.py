"""Enqueue and drain rates of the clients on SQLite, beside BullMQ and Celery on Redis, for empty jobs.

For TypeScript, `start` is the median time from an enqueue to the handler of an idle worker in the same process.

Each run gets a new server. Redis syncs every write (`appendfsync always`), and all systems keep their finished jobs.
Celery has a process for each core, and its drain is timed from its first result to its last.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial
from pathlib import Path

import celery_app
import redis
from comparison import checked_rate, command_line, compare_with_peer

import acta
from acta.testing import Server

HERE = Path(__file__).resolve().parent
TYPESCRIPT_CLIENT = HERE.parents[1] / "clients/typescript"
# Each action with its number of callers. One caller adds a quarter of the jobs.
ACTIONS = {"enqueue-16": 16, "enqueue-1": 1, "drain": None}
STARTS = 300


@contextmanager
def running(command: list[str], **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, cwd=HERE, env=os.environ | environment, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def wait_until(condition: Callable[[], object], process: subprocess.Popen[bytes]) -> None:
    while process.poll() is None:
        with suppress(redis.ConnectionError):
            if condition():
                return
        time.sleep(0.05)
    raise SystemExit(f"{process.args!r} has ended")


@contextmanager
def redis_server(binary: str) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    url, durable = f"redis://127.0.0.1:{port}", ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    with (
        tempfile.TemporaryDirectory() as folder,
        running([binary, "--bind", "127.0.0.1", "--port", str(port), "--dir", folder, *durable]) as process,
    ):
        wait_until(redis.Redis.from_url(url).ping, process)
        yield url


@contextmanager
def acta_url(args: argparse.Namespace) -> Iterator[str]:
    """That of a new ledger, which has a shared server unless the client is to start a private one."""
    if args.private:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            yield f"sqlite:{folder}/acta.db"
    else:
        with Server() as server:
            yield server.url


def node_figure(args: argparse.Namespace, system: str, url: str, action: str, jobs: int, callers: int | None) -> float:
    arguments = [system, url, action, str(jobs), str(callers or args.concurrency)]
    return float(subprocess.check_output(["node", Path(args.peers, "on_redis.mjs"), *arguments]))


def bullmq_figure(args: argparse.Namespace, jobs: int, callers: int | None, action: str = "") -> float:
    with redis_server(args.redis_server) as url:
        return node_figure(args, "bullmq", url, action or ("enqueue" if callers else "drain"), jobs, callers)


def typescript_figure(args: argparse.Namespace, jobs: int, callers: int | None, action: str = "") -> float:
    with acta_url(args) as url:
        package = str(TYPESCRIPT_CLIENT)
        return node_figure(args, package, url, action or ("enqueue" if callers else "drain"), jobs, callers)


def enqueue_rate(add: Callable[[int], object], count: Callable[[], int], jobs: int, callers: int) -> float:
    def call(numbers: range) -> None:
        for n in numbers:
            add(n)

    with ThreadPoolExecutor(callers) as pool:
        list(pool.map(add, range(callers)))
        start = time.perf_counter()
        list(pool.map(call, [range(first, jobs, callers) for first in range(callers)]))
        seconds = time.perf_counter() - start
    if count() != callers + jobs:
        raise SystemExit("not every job was added once")
    return jobs / seconds


def celery_rate(args: argparse.Namespace, jobs: int, callers: int | None) -> float:
    with redis_server(args.redis_server) as url, celery_app.create(url) as app, redis.Redis.from_url(url) as store:
        if callers:
            app.conf.broker_pool_limit = callers
            # A caller that may want the result also subscribes to it, which the other systems do not.
            add = partial(app.send_task, "noop", ignore_result=True)
            return enqueue_rate(lambda n: add([n]), lambda: store.llen("celery"), jobs, callers)
        for n in range(jobs):
            app.send_task("noop", [n])
        with running([sys.executable, "-m", "celery", "-A", "celery_app", "worker"], REDIS_URL=url) as worker:
            wait_until(lambda: store.dbsize() >= jobs and len(store.keys("celery-task-meta-*")) == jobs, worker)
        results = [json.loads(text) for text in store.mget(store.keys("celery-task-meta-*"))]
    if any(result["status"] != "SUCCESS" for result in results):
        raise SystemExit("a job did not succeed")
    ends = [datetime.fromisoformat(result["date_done"]) for result in results]
    return (jobs - 1) / (max(ends) - min(ends)).total_seconds()


def python_rate(args: argparse.Namespace, jobs: int, callers: int | None) -> float:
    with acta_url(args) as url, acta.Client(url) as client:
        queue = client.queue("plain/bench")
        if callers:
            add = partial(queue.enqueue, name="noop")
            return enqueue_rate(add, lambda: sum(1 for _ in queue.find()), jobs, callers)
        queue.enqueue_many({"name": "noop", "payload": n} for n in range(jobs))
        worker = acta.Worker(queue, concurrency=args.concurrency)
        worker.handler("noop")(lambda item: item.payload)
        start = time.perf_counter()
        worker.run(wait=0)
        return checked_rate(queue, jobs, time.perf_counter() - start)


def main() -> None:
    pairs = {"typescript": ("BullMQ", bullmq_figure, typescript_figure), "python": ("Celery", celery_rate, python_rate)}
    parser = command_line(__doc__, concurrency=24)
    parser.add_argument("--peers", required=True, help="the folder with the Node.js packages")
    parser.add_argument("--redis-server", default="redis-server", help="the binary")
    parser.add_argument("--clients", nargs="+", choices=list(pairs), default=list(pairs))
    parser.add_argument("--rows", nargs="+", choices=[*ACTIONS, "start"], default=[*ACTIONS, "start"])
    parser.add_argument("--private", action="store_true", help="give the clients a database URL")
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator

    rows = {}
    for client in args.clients:
        peer, *rates = pairs[client]
        for action in (row for row in args.rows if row in ACTIONS):
            callers = ACTIONS[action]
            jobs = args.jobs // 4 if callers == 1 else args.jobs
            of_peer, own = (partial(rate, args, jobs, callers) for rate in rates)
            rows[f"{client} and {peer}, {action}, jobs/s"] = (of_peer, own)
        if client == "typescript" and "start" in args.rows:
            of_peer, own = (partial(figure, args, STARTS, None, "start") for figure in rates)
            rows[f"{client} and {peer}, time to start, µs"] = (of_peer, own)
    print(f"jobs: {args.jobs}, handlers: {args.concurrency}, rounds: {args.rounds}\n")
    compare_with_peer(rows, args.rounds)


if __name__ == "__main__":
    main()
