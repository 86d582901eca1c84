"""The median time of each call of both clients through a private server, on a small and on a large ledger."""

import argparse
import itertools
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

from private import new_ledger

import acta

QUEUE = "plain/bench"
NUMBERS = itertools.count()
Call = tuple[str, Callable[[], object]]


def old_job(number: int) -> acta.NewItem:
    """Each customer has 50 jobs, and each region half of all."""
    metadata = {"customer": f"c{number // 50}", "region": f"r{number // 50 % 2}"}
    return {"name": "done" if number % 2 else "left", "key": f"old-{number}", "payload": number, "metadata": metadata}


def fill(client: acta.Client, jobs: int) -> None:
    """Add jobs with keys and metadata, half of which succeed, and a schedule and a queue for each 500 of them."""
    queue = client.queue(QUEUE)
    for start in range(0, jobs, 10_000):
        numbers = range(start, min(start + 10_000, jobs))
        queue.enqueue_many(map(old_job, numbers))
    queue.set_limit("model", rate="1000/1s", burst=1000, steps_only=True)
    worker = acta.Worker(queue, concurrency=24, prefetch=500)
    worker.handler("done")(lambda item: item.payload)
    worker.run(wait=0)
    for number in range(jobs // 500):
        queue.schedule(f"old-{number}", "0 0 1 1 *")
        client.queue(f"plain/other-{number}").enqueue()


def calls(client: acta.Client, file: Path) -> Iterator[Call]:
    """One life of a job. The caller makes each call before it asks for the next."""
    queue, key = client.queue(QUEUE), f"new-{next(NUMBERS)}"
    yield "enqueue with a key", lambda: queue.enqueue(1, name="timed", key=key)
    yield "find by key", lambda: list(queue.find(key=key))
    yield "find the failed jobs", lambda: list(queue.find(status="failed"))
    yield "find, first page", lambda: next(queue.find(status="succeeded"))
    customer = {"customer": "c0"}
    yield "find 20 by metadata", lambda: queue.find(metadata=customer, limit=20)
    cursor = queue.find(metadata=customer, limit=20).cursor
    yield "find the next 20", lambda: queue.find(metadata=customer, limit=20, cursor=cursor)
    yield "find 20 by two entries", lambda: queue.find(metadata=customer | {"region": "r0"}, limit=20)
    yield "find 20 by statuses", lambda: queue.find(metadata=customer, status=["ready", "running"], limit=20)
    yield (
        "find none by statuses",
        lambda: queue.find(metadata={"region": "r0"}, status=["waiting", "running"], limit=20),
    )
    yield "set_limit, unchanged", lambda: queue.set_limit("model", rate="1000/1s", burst=1000, steps_only=True)
    yield "configure, unchanged", lambda: queue.configure(retention="30d")
    items, taken = queue.items(names=["timed"]), []
    yield "items, the first", lambda: taken.append(next(items))
    (item,) = taken
    yield "job", lambda: client.job(item.id)
    yield "progress", lambda: item.progress("half")
    yield "log", lambda: item.log("a line")
    yield "logs", lambda: client.logs(item.id)
    yield "step", lambda: item.step("one", lambda: 1)
    yield "step with a limit", lambda: item.step("two", lambda: 2, limit="model")
    yield "steps", lambda: client.steps(item.id)
    yield "attach", lambda: item.attach(file)
    yield "attachments", lambda: client.attachments(item.id)
    yield "read_attachment", lambda: client.read_attachment(item.id, file.name)
    yield "spawn 10, detached", lambda: item.spawn("some", [{"name": "left"}] * 10, detached=True)
    yield "children", lambda: list(client.children(item.id))
    yield "child_counts", lambda: client.child_counts(item.id)
    yield "graph", lambda: client.graph(item.id)
    yield "signal", lambda: client.signal(item.id, "go")
    yield "signal by key", lambda: client.signal(key, "go", queue=queue)
    yield "succeed", lambda: item.succeed(1)
    items.close()
    yield "result", lambda: client.result(item.id)
    yield "result by key", lambda: client.result(key, queue=queue)
    yield "fork, dry run", lambda: client.fork(item.id, from_step="two", dry_run=True)
    yield "fork", lambda: taken.append(client.fork(item.id, from_step="two"))
    client.cancel(taken[-1].id)  # The next round would claim it.
    other = queue.enqueue(name="left").id
    yield "cancel", lambda: client.cancel(other)
    yield "restart", lambda: client.restart(other)
    client.cancel(other)
    yield "retry", lambda: client.retry(other)
    yield "schedule", lambda: queue.schedule(key, "0 0 1 1 *")
    yield "schedules", client.schedules
    yield "unschedule", lambda: queue.unschedule(key)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("postgres_url", nargs="?", help="a server; SQLite by default")
    parser.add_argument("--jobs", type=int, nargs=2, default=[100, 200_000])
    parser.add_argument("--rounds", type=int, default=50)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    times: dict[str, tuple[list[float], list[float]]] = {}
    with ExitStack() as cleanup:
        file = Path(cleanup.enter_context(tempfile.TemporaryDirectory()), "note.txt")
        file.write_text("a line\n" * 1000)
        urls = [cleanup.enter_context(new_ledger(args.postgres_url)) for _ in args.jobs]
        clients = [cleanup.enter_context(acta.Client(url)) for url in urls]
        for client, jobs in zip(clients, args.jobs, strict=True):
            fill(client, jobs)
        for _, (size, client) in itertools.product(range(args.rounds), enumerate(clients)):
            for name, call in calls(client, file):
                start = time.perf_counter()
                call()
                times.setdefault(name, ([], []))[size].append(time.perf_counter() - start)
        typescript = subprocess.check_output(
            ["node", Path(__file__).with_suffix(".mjs"), file, str(args.rounds), *urls]
        )
    for language, of_calls in ("Python", times), ("TypeScript", json.loads(typescript)):
        print("| {} | {:,} jobs, ms | {:,} jobs, ms |\n| --- | ---: | ---: |".format(language, *args.jobs))
        for name, (small, large) in of_calls.items():
            print(f"| {name} | {statistics.median(small) * 1000:.2f} | {statistics.median(large) * 1000:.2f} |")
        print()


if __name__ == "__main__":
    main()
