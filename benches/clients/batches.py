"""Drain rates of the Python and TypeScript workers with single and with batch handlers, or with encryption.

Each handler returns its payload, which is empty, or 1 KB with --encryption.
"""

import argparse
import base64
import os
import statistics
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

import acta
from acta.testing import Server

QUEUE = "plain/bench"


class Variant(NamedTuple):
    title: str
    # Of a batch. 0 stands for a single handler.
    size: int = 0
    key: str = ""


def connect(url: str, key: str) -> acta.Client:
    return acta.Client(url, middleware=[acta.Encryption(key)] if key else [])


def drain_python(url: str, concurrency: int, size: int, key: str) -> float:
    with connect(url, key) as client:
        worker = acta.Worker(client.queue(QUEUE), concurrency=concurrency)
        if size:
            worker.batch_handler("noop", size=size)(lambda _: None)
        else:
            worker.handler("noop")(lambda item: item.payload)
        start = time.perf_counter()
        worker.run(wait=0)
        return time.perf_counter() - start


def drain_typescript(url: str, concurrency: int, size: int, key: str) -> float:
    script = Path(__file__).with_suffix(".mjs")
    return float(subprocess.check_output(["node", script, url, QUEUE, str(concurrency), str(size), key]))


DRAINS = {"Python": drain_python, "TypeScript": drain_typescript}


def rate(args: argparse.Namespace, language: str, variant: Variant) -> float:
    payloads = [{"n": n, "text": "x" * 1000} if args.encryption else None for n in range(args.jobs)]
    with Server() as server, connect(server.url, variant.key) as client:
        queue = client.queue(QUEUE)
        queue.enqueue_many({"name": "noop", "payload": payload} for payload in payloads)
        seconds = DRAINS[language](server.url, args.concurrency, variant.size, variant.key)
        if sum(job.attempts == 1 and job.output == job.payload for job in queue.find(status="succeeded")) != args.jobs:
            raise SystemExit("a job did not succeed at its first attempt")
        return float(args.jobs / seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("--jobs", type=int, default=10_000)
    parser.add_argument("--concurrency", type=int, default=4)
    parser.add_argument("--size", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--encryption", action="store_true", help="compare plain and encrypted jobs instead")
    parser.add_argument("--only", choices=DRAINS)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    base, other = Variant("Single"), Variant(f"Batches of {args.size}", size=args.size)
    if args.encryption:
        base, other = Variant("Plain"), Variant("Encrypted", key=base64.b64encode(os.urandom(32)).decode())
    print(f"| Worker | {base.title}, jobs/s | {other.title}, jobs/s | Ratio |\n| --- | ---: | ---: | ---: |")
    for language in [args.only] if args.only else DRAINS:
        pairs = [(rate(args, language, base), rate(args, language, other)) for _ in range(args.rounds)]
        base_rate, other_rate = map(statistics.median, zip(*pairs, strict=True))
        ratio = statistics.median(second / first for first, second in pairs)
        print(f"| {language} | {base_rate:,.0f} | {other_rate:,.0f} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
