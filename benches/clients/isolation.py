"""Drain rates of the Python and TypeScript workers for empty jobs, with and without isolation."""

import argparse
import os
import statistics
import subprocess
import time
from pathlib import Path

import acta
from acta.testing import Server

QUEUE = "plain/bench"


def noop(_: acta.Item) -> None:
    pass


def drain_python(url: str, concurrency: int, is_isolated: bool) -> None:
    worker = acta.Worker(acta.Client(url).queue(QUEUE), concurrency=concurrency, isolation=is_isolated)
    worker.handler(noop)
    worker.run(wait=0)


def drain_typescript(url: str, concurrency: int, is_isolated: bool) -> None:
    module = Path(__file__).resolve().with_suffix(".mjs").as_uri()
    script = f"await (await import('{module}')).worker.run({{ untilIdle: true }})"
    variables = {"ACTA_URL": url, "CONCURRENCY": str(concurrency), "ISOLATED": "1" if is_isolated else ""}
    subprocess.run(["node", "--input-type=module", "--eval", script], env=os.environ | variables, check=True)


DRAINS = {"Python": drain_python, "TypeScript": drain_typescript}


def rate(args: argparse.Namespace, language: str, is_isolated: bool) -> float:
    """The time includes the start of the child processes."""
    with Server() as server, acta.Client(server.url) as client:
        queue = client.queue(QUEUE)
        queue.enqueue_many({} for _ in range(args.jobs))
        start = time.perf_counter()
        DRAINS[language](server.url, args.concurrency, is_isolated)
        seconds = time.perf_counter() - start
        if sum(job.attempts == 1 for job in queue.find(status="succeeded")) != args.jobs:
            raise SystemExit("a job did not succeed at its first attempt")
        return float(args.jobs / seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--concurrency", type=int, default=4)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    print("| Worker | In process, jobs/s | Isolated, jobs/s | Ratio |\n| --- | ---: | ---: | ---: |")
    for language in DRAINS:
        pairs = [(rate(args, language, False), rate(args, language, True)) for _ in range(args.rounds)]
        plain, isolated = map(statistics.median, zip(*pairs, strict=True))
        ratio = statistics.median(second / first for first, second in pairs)
        print(f"| {language} | {plain:,.0f} | {isolated:,.0f} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
