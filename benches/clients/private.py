"""What a private server costs beside `orchestrator serve`: its start, its rates, and its load on PostgreSQL at rest."""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from comparison import compare

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "tests"))

from support.postgres import sql  # noqa: E402
from support.postgres_proxy import PostgresProxy  # noqa: E402

PROGRAMS = {"Python": [sys.executable, str(HERE / "private_app.py")], "TypeScript": ["node", str(HERE / "private.mjs")]}
# What the programs time, and for how many jobs.
RATES = {"enqueue": 1000, "enqueue-16": 5000, "drain": 10_000}
WEB_PROCESSES = 16
SETTLING_S, WATCH_S = 15, 30


@contextmanager
def new_ledger(postgres_url: str | None) -> Iterator[str]:
    """The URL of an empty ledger, on SQLite unless a PostgreSQL server is given."""
    with ExitStack() as cleanup:
        if postgres_url:
            name = f"acta_bench_{uuid.uuid4().hex}"
            sql(postgres_url, f"CREATE DATABASE {name}")
            cleanup.callback(sql, postgres_url, f"DROP DATABASE {name} WITH (FORCE)")
            url = urlsplit(postgres_url)._replace(path=f"/{name}").geturl()
        else:
            url = f"sqlite:{cleanup.enter_context(tempfile.TemporaryDirectory())}/acta.db"
        subprocess.run([os.environ["ACTA_ORCHESTRATOR"], "migrate"], env=with_url(url), check=True, capture_output=True)
        yield url


def with_url(url: str) -> dict[str, str]:
    return os.environ | {"ACTA_URL": url}


def seconds(postgres_url: str | None, task: str, jobs: int, language: str, is_private: bool) -> float:
    with new_ledger(postgres_url) as url, ExitStack() as cleanup:
        if not is_private:
            command = [os.environ["ACTA_ORCHESTRATOR"], "--json", "serve", "--listen=127.0.0.1:0"]
            server = subprocess.Popen(command, env=with_url(url), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
            cleanup.callback(cleanup.enter_context(server).kill)
            url = json.loads(server.stdout.readline())["url"]
        return float(subprocess.check_output([*PROGRAMS[language], task, str(jobs)], env=with_url(url)))


def print_start(postgres_url: str | None, rounds: int) -> None:
    for language in PROGRAMS:
        first = partial(seconds, postgres_url, "first", 1, language)
        served, private = map(
            statistics.median, zip(*((first(False), first(True)) for _ in range(rounds)), strict=True)
        )
        print(f"{language}: the first enqueue takes {private:.3f} s, and {served:.3f} s through a server")


def print_rates(postgres_url: str | None, rounds: int) -> None:
    for task, jobs in RATES.items():

        def rate(language: str, is_private: bool, task: str = task, jobs: int = jobs) -> float:
            return jobs / seconds(postgres_url, task, jobs, language, is_private)

        print(f"\n{task}")
        compare(rate, PROGRAMS, {"Server": False, "Private server": True}, rounds)


def print_rest(postgres_url: str, queues: int) -> None:
    """Each web process has added a job. The worker waits on all the queues."""
    address = urlsplit(postgres_url)
    for language, program in PROGRAMS.items():
        with new_ledger(postgres_url) as url, ExitStack() as cleanup:
            proxy = cleanup.enter_context(closing(PostgresProxy((address.hostname, address.port or 5432))))
            variables = with_url(url.replace(f":{address.port}/", f":{proxy.port}/"))
            for task in ["work", *["web"] * WEB_PROCESSES]:
                process = subprocess.Popen([*program, task, str(queues)], env=variables, stdout=subprocess.PIPE)
                cleanup.callback(cleanup.enter_context(process).kill)
                process.stdout.readline()
            time.sleep(SETTLING_S)
            before, began, connections = len(proxy.trips), time.monotonic(), []
            for _ in range(WATCH_S):
                time.sleep(1)
                connections += sql(url, "SELECT count(*) - 1 FROM pg_stat_activity WHERE datname = current_database()")
            statements = sum(len(trip.statements) for trip in proxy.trips[before:]) / (time.monotonic() - began)
        most = max(map(int, connections))
        print(f"{language}, {queues} queues: at most {most} connections, and {statements:.1f} statements a second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", help="the binary")
    parser.add_argument("postgres_url", nargs="?", help="a server with a port; SQLite by default")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", choices=["start", "rates", "rest"])
    args = parser.parse_args()
    os.environ["ACTA_ORCHESTRATOR"] = args.orchestrator
    if args.only in (None, "start"):
        print_start(args.postgres_url, args.rounds)
    if args.only in (None, "rates"):
        print_rates(args.postgres_url, args.rounds)
    if args.only in (None, "rest") and args.postgres_url:
        for queues in 1, 100:
            print_rest(args.postgres_url, queues)


if __name__ == "__main__":
    main()
