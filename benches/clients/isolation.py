"""Drain rates of the Python and TypeScript workers for empty jobs, with and without isolation."""

import argparse
import os
import subprocess
import time
from functools import partial
from pathlib import Path

from comparison import checked_rate, command_line, compare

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
        return checked_rate(queue, args.jobs, seconds)


def main() -> None:
    args = command_line(__doc__).parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    compare(partial(rate, args), DRAINS, {"In process": False, "Isolated": True}, args.rounds)


if __name__ == "__main__":
    main()
