"""A remote worker's rate against a local one's, and what a 100 MiB upload costs the server and its other writers.

Usage: python3 benches/clients/remote.py ORCHESTRATOR [POSTGRES_URL]. The database must be empty. Linux only.
"""

import argparse
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))
from support import Server

MIB = 1 << 20


class Bench:
    def __init__(self, binary: str, folder: Path, database: str | None) -> None:
        self.binary, self.folder, self.database = binary, folder, database
        self.local = ["--provider", "postgres", "--database-url", database] if database else []
        self.run("migrate")
        self.token = self.run("tokens", "create", "bench", "--role", "operator").strip()
        (folder / "token").write_text(self.token)
        (folder / "job.json").write_text('{"name": "work", "command": ["true"]}')
        (folder / "large").write_bytes(os.urandom(100 * MIB))

    def run(self, *arguments: str, address: str | None = None) -> str:
        ledger = ["--server", f"http://{address}", "--token-file", "token"] if address else self.local
        command = [self.binary, *ledger, *arguments]
        return subprocess.run(command, cwd=self.folder, check=True, capture_output=True, text=True).stdout

    @contextmanager
    def serve(self) -> Iterator[tuple[str, int]]:
        options = {"binary": self.binary, "database_url": self.database, "stderr": subprocess.DEVNULL}
        with closing(Server(self.folder / ".orchestrator", maintenance=True, **options)) as server:
            yield server.url.removeprefix("http://"), server.process.pid

    def drain(self, jobs: int, robots: int, address: str | None) -> float:
        (self.folder / "items.jsonl").write_text("{}\n" * jobs)
        self.run("jobs", "import", "items.jsonl", "--queue", "jobs/work", "--job-name", "work")
        start = time.perf_counter()
        worker = ["worker", "--queue", "jobs/work", "--jobdefs", "job.json", "--robots", str(robots), "--once"]
        self.run(*worker, address=address)
        seconds = time.perf_counter() - start
        states = json.loads(self.run("queues", "show", "jobs/work", "--json"))["states"]
        if states != {"succeeded": jobs}:
            raise SystemExit(f"not all jobs succeeded: {states}")
        self.run("queues", "delete", "jobs/work")
        return jobs / seconds

    def post(self, connection: http.client.HTTPConnection, path: str, body: bytes) -> float:
        start = time.perf_counter()
        headers = {"authorization": f"Bearer {self.token}", "content-type": "application/json"}
        connection.request("POST", f"/queues/jobs/other/{path}", body, headers)
        response = connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise SystemExit(answer.decode())
        return time.perf_counter() - start

    def upload(self, is_remote_command: bool) -> tuple[float, float, float]:
        """The upload's seconds, the growth of a new server's peak memory in MiB, and the slowest other write in ms."""
        content, item = (self.folder / "large").read_bytes(), b'{"items": [{"payload": 1}]}'
        with self.serve() as (address, pid), ThreadPoolExecutor() as pool:
            writer = http.client.HTTPConnection(address)
            self.post(writer, "items", item)
            before, start, slowest = peak_memory(pid), time.perf_counter(), 0.0
            add = ["jobs", "add", "--queue", "jobs/files", "--attach", "large"]
            sending = (
                pool.submit(self.run, *add, address=address)
                if is_remote_command
                else pool.submit(self.post, http.client.HTTPConnection(address), "uploads?name=large", content)
            )
            while not sending.done():
                slowest = max(slowest, self.post(writer, "items", item))
            sending.result()
            return time.perf_counter() - start, peak_memory(pid) - before, slowest * 1000


def peak_memory(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("orchestrator", type=lambda path: str(Path(path).resolve()))
    parser.add_argument("database", nargs="?")
    parser.add_argument("--jobs", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        bench = Bench(args.orchestrator, Path(folder), args.database)
        for robots in (1, 8):
            local, remote = [], []
            for _ in range(args.rounds):
                local.append(bench.drain(args.jobs, robots, None))
                with bench.serve() as (address, _pid):
                    remote.append(bench.drain(args.jobs, robots, address))
            here, there = statistics.median(local), statistics.median(remote)
            print(f"{robots} robots: local {here:.0f} jobs/s, remote {there:.0f} jobs/s, ratio {there / here:.2f}")
        for name, is_remote_command in (("HTTP API", False), ("--server", True)):
            seconds, memory, wait = map(
                max, zip(*(bench.upload(is_remote_command) for _ in range(args.rounds)), strict=True)
            )
            print(
                f"upload by {name}, worst round: {seconds:.1f} s, +{memory:.0f} MiB, slowest other write {wait:.0f} ms"
            )


if __name__ == "__main__":
    main()
