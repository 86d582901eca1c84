"""Drain rates of the Python and TypeScript workers with single and with batch handlers, or with encryption.

Each handler returns its payload, which is empty, or 1 KB with --encryption.
"""

import argparse
import base64
import os
import subprocess
import time
from functools import partial
from pathlib import Path
from typing import NamedTuple

from comparison import checked_rate, command_line, compare

import acta
from acta.testing import Server

QUEUE = "plain/bench"


class Variant(NamedTuple):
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
        return checked_rate(queue, args.jobs, seconds)


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("--size", type=int, default=100)
    parser.add_argument("--encryption", action="store_true", help="compare plain and encrypted jobs instead")
    parser.add_argument("--only", choices=DRAINS)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    variants = {"Single": Variant(), f"Batches of {args.size}": Variant(size=args.size)}
    if args.encryption:
        variants = {"Plain": Variant(), "Encrypted": Variant(key=base64.b64encode(os.urandom(32)).decode())}
    compare(partial(rate, args), [args.only] if args.only else DRAINS, variants, args.rounds)


if __name__ == "__main__":
    main()
