"""A job with three steps in Python on PostgreSQL: Acta with a database URL and no shared server, beside DBOS."""

import json
import os
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from importlib.metadata import version
from pathlib import Path
from threading import Thread

import psycopg
from comparison import command_line
from dbos import DBOSClient
from private import new_ledger
from steps_job import STEPS

import acta

HERE = Path(__file__).resolve().parent
CALLERS, WARM_UP_JOBS = 8, 100
DEADLINE_S = 600
NO_JOB = -1

Options = dict[str, float]


def wait_until(condition: Callable[[], bool], interval_s: float = 0.02) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"a job has not got on for {DEADLINE_S} s")
        time.sleep(interval_s)


class Acta:
    program = "steps_acta.py"
    # 6 stands for `succeeded`.
    count_successes = "SELECT count(*) FROM acta.standing WHERE state = 6"

    def __init__(self, url: str) -> None:
        self.client = acta.Client(url)
        self.queue = self.client.queue("plain/bench")

    def close(self) -> None:
        self.client.close()

    def enqueue(self, number: int) -> None:
        self.queue.enqueue(number, name="job")

    def outputs(self) -> list[int]:
        return [job.output for job in self.queue.find(status="succeeded")]


class Dbos:
    program = "steps_dbos.py"
    count_successes = "SELECT count(*) FROM dbos.workflow_status WHERE status = 'SUCCESS'"

    def __init__(self, url: str) -> None:
        self.client = DBOSClient(system_database_url=url, system_database_pool_size=CALLERS)

    def close(self) -> None:
        self.client.destroy()

    def enqueue(self, number: int) -> None:
        self.client.enqueue({"queue_name": "bench", "workflow_name": "job"}, number)

    def outputs(self) -> list[int]:
        return [workflow.output for workflow in self.client.list_workflows(status="SUCCESS", load_output=True)]


class Worker:
    """A worker's process, and the times of its reports by event and job."""

    def __init__(self, program: str, url: str, hanging: int, options: Options) -> None:
        command = [sys.executable, str(HERE / program), url, str(hanging), json.dumps(options)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.times: dict[tuple[str, int], float] = {}
        Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for event, number, at in map(str.split, self.process.stdout or []):
            self.times[event, int(number)] = float(at)

    def time_of(self, event: str, number: int) -> float:
        wait_until(lambda: (event, number) in self.times or self.process.poll() is not None)
        if (event, number) not in self.times:
            raise SystemExit(f"the worker has exited with {self.process.returncode}")
        return self.times[event, number]

    def cpu_seconds(self) -> float:
        """Of its own threads, and so without those of a private server."""
        user, system = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Trial:
    """One product in a new database, with a worker in another process. Jobs are numbered from 0."""

    def __init__(self, cleanup: ExitStack, server_url: str, product: type[Acta | Dbos], options: Options) -> None:
        self.url = cleanup.enter_context(new_ledger(server_url)).replace("postgres://", "postgresql://", 1)
        self.database = cleanup.enter_context(psycopg.connect(self.url, autocommit=True))
        self.program, self.options, self.added = product.program, options, 0
        self.worker = Worker(self.program, self.url, NO_JOB, options)
        cleanup.callback(lambda: self.worker.kill())
        self.worker.time_of("ready", 0)
        self.product = cleanup.enter_context(closing(product(self.url)))

    def await_successes(self) -> None:
        """Asks the database only near the end, so that the asking takes no time from the jobs."""
        self.worker.time_of("start", self.added - 1)
        query = self.product.count_successes
        wait_until(lambda: self.database.execute(query).fetchone() == (self.added,), interval_s=0.05)

    def add(self) -> int:
        self.product.enqueue(self.added)
        self.added += 1
        return self.added - 1

    def rate(self, jobs: int) -> float:
        began = time.monotonic()
        with ThreadPoolExecutor(CALLERS) as callers:
            list(callers.map(self.product.enqueue, range(self.added, self.added + jobs)))
        self.added += jobs
        self.await_successes()
        return jobs / (time.monotonic() - began)

    def seconds_to_start(self) -> float:
        # The pause keeps the enqueues out of step with a worker's polls.
        time.sleep(0.05 + random.random() * self.options.get("polling_interval_sec", 1))
        began = time.monotonic()
        return self.worker.time_of("start", self.add()) - began

    def restart(self, hanging: int) -> None:
        self.worker.kill()
        self.worker = Worker(self.program, self.url, hanging, self.options)

    def seconds_to_recover(self) -> float:
        self.restart(hanging=self.added)
        number = self.add()
        self.worker.time_of("hang", number)
        began = time.monotonic()
        self.restart(hanging=NO_JOB)
        seconds = self.worker.time_of("start", number) - began
        self.await_successes()
        return seconds

    def measure(self, jobs: int, starts: int, kills: int) -> tuple[float, ...]:
        self.rate(WARM_UP_JOBS)
        used_s = self.worker.cpu_seconds()
        rate = self.rate(jobs)
        cpu_s = (self.worker.cpu_seconds() - used_s) / jobs
        start_s = statistics.median(self.seconds_to_start() for _ in range(starts))
        self.await_successes()
        recovery_s = statistics.median(self.seconds_to_recover() for _ in range(kills))
        if sorted(self.product.outputs()) != [STEPS * number for number in range(self.added)]:
            raise SystemExit("a job has a wrong output")
        return rate, cpu_s * 1e6, start_s * 1000, recovery_s


def main() -> None:
    parser = command_line(__doc__, concurrency=24)
    parser.set_defaults(jobs=2000)
    parser.add_argument("url", help="a PostgreSQL URL whose user may create databases")
    parser.add_argument("--starts", type=int, default=15, help="how many jobs of a round measure the time to start")
    parser.add_argument("--kills", type=int, default=3, help="how often a round kills the worker")
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    dbos = f"DBOS {version('dbos')}"
    rows: dict[str, tuple[type[Acta | Dbos], Options]] = {
        f"{dbos}, defaults": (Dbos, {}),
        f"{dbos}, tuned": (Dbos, {"worker_concurrency": args.concurrency, "polling_interval_sec": 0.01}),
        "Acta, defaults": (Acta, {}),
        "Acta, tuned": (Acta, {"concurrency": args.concurrency}),
    }
    rounds: dict[str, list[tuple[float, ...]]] = {title: [] for title in rows}
    for _ in range(args.rounds):
        for title, (product, options) in rows.items():
            with ExitStack() as cleanup:
                trial = Trial(cleanup, args.url, product, options)
                rounds[title].append(trial.measure(args.jobs, args.starts, args.kills))

    print("| Worker | Jobs/s | Range | CPU per job, µs | Time to start, ms | From kill -9 to the next start, s |")
    print("| --- | ---: | ---: | ---: | ---: | ---: |")
    for title, results in rounds.items():
        rate, cpu_us, start_ms, recovery_s = map(statistics.median, zip(*results, strict=True))
        spread = f"{min(results)[0]:,.0f} to {max(results)[0]:,.0f}"
        print(f"| {title} | {rate:,.0f} | {spread} | {cpu_us:,.0f} | {start_ms:,.1f} | {recovery_s:.2f} |")


if __name__ == "__main__":
    main()
