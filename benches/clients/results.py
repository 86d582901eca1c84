"""How soon `result()` returns after a job's settle has been answered, and after it was sent."""

import argparse
import os
import random
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

import acta
from acta.testing import Server


def returned_at(client: acta.Client, job_id: str) -> float:
    client.result(job_id)
    return time.perf_counter()


def measure(client: acta.Client, jobs: int) -> list[tuple[float, float]]:
    queue, delays = client.queue("plain/bench"), []
    queue.enqueue_many({} for _ in range(jobs))
    with ThreadPoolExecutor(1) as pool:
        for item in queue.items():
            caller = pool.submit(returned_at, client, item.id)
            # The settle must not keep step with the server's reads.
            time.sleep(random.uniform(0.05, 0.1))
            sent = time.perf_counter()
            item.succeed()
            answered = time.perf_counter()
            delays.append((caller.result() - answered, caller.result() - sent))
    return delays


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator")
    parser.add_argument("postgres_url", nargs="?", help="an empty database; SQLite by default")
    parser.add_argument("--jobs", type=int, default=200)
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    with Server(database_url=args.postgres_url) as server, acta.Client(server.url) as client:
        delays = measure(client, args.jobs)
    for start, seconds in zip(["answered", "sent"], zip(*delays, strict=True), strict=True):
        median, p95 = statistics.median(seconds), statistics.quantiles(seconds, n=20)[-1]
        print(f"after the settle was {start}: median {median * 1000:.1f} ms, p95 {p95 * 1000:.1f} ms")


if __name__ == "__main__":
    main()
