"""Drain rates of the Python and TypeScript workers for empty jobs, with single and with batch handlers."""

import argparse
import os
import statistics
import subprocess
import time
from pathlib import Path

import acta
from acta.testing import Server

QUEUE = "plain/bench"


def drain_python(url: str, concurrency: int, size: int) -> float:
    with acta.Client(url) as client:
        worker = acta.Worker(client.queue(QUEUE), concurrency=concurrency)
        register = worker.batch_handler("noop", size=size) if size else worker.handler("noop")
        register(lambda _: None)
        start = time.perf_counter()
        worker.run(wait=0)
        return time.perf_counter() - start


def drain_typescript(url: str, concurrency: int, size: int) -> float:
    script = Path(__file__).with_suffix(".mjs")
    return float(subprocess.check_output(["node", script, url, QUEUE, str(concurrency), str(size)]))


DRAINS = {"Python": drain_python, "TypeScript": drain_typescript}


def rate(args: argparse.Namespace, language: str, size: int) -> float:
    """A `size` of 0 stands for a single handler."""
    with Server() as server, acta.Client(server.url) as client:
        queue = client.queue(QUEUE)
        queue.enqueue_many({"name": "noop"} for _ in range(args.jobs))
        seconds = DRAINS[language](server.url, args.concurrency, size)
        if sum(job.attempts == 1 for job in queue.find(status="succeeded")) != args.jobs:
            raise SystemExit("a job did not succeed at its first attempt")
        return float(args.jobs / seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--concurrency", type=int, default=4)
    parser.add_argument("--size", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    print(f"| Worker | Single, jobs/s | Batches of {args.size}, jobs/s | Ratio |\n| --- | ---: | ---: | ---: |")
    for language in DRAINS:
        pairs = [(rate(args, language, 0), rate(args, language, args.size)) for _ in range(args.rounds)]
        single, batched = map(statistics.median, zip(*pairs, strict=True))
        ratio = statistics.median(second / first for first, second in pairs)
        print(f"| {language} | {single:,.0f} | {batched:,.0f} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
