"""An application that uses a real client with its default settings unless told otherwise, one call at a time."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from .processes import BINARY, ENVIRONMENT, REPOSITORY
from .waiting import DEADLINE_S, background

PROGRAMS = Path(__file__).with_name("programs")
COMMANDS = {
    "Python": [os.environ.get("ACTA_TEST_PYTHON", sys.executable), str(PROGRAMS / "application.py")],
    "TypeScript": ["node", str(PROGRAMS / "application.mjs")],
}
LANGUAGES = list(COMMANDS)
# The name of the jobs that it adds and handles.
NAME = "work"
# The length of the clients' long polls.
POLL_S = 2
# Within this time, a new worker has twice reported the deaths of earlier workers that used the same URL.
START_S = 4


class Application:
    def __init__(self, language: str, url: str, binary: str = BINARY) -> None:
        """With a database's URL, `binary` is its private server."""
        self.language = language
        env = ENVIRONMENT | {"ACTA_URL": url, "ACTA_ORCHESTRATOR": binary}
        env["PYTHONPATH"] = str(REPOSITORY / "clients/python/src")
        # It exits at the end of its input, so it does not outlive this process.
        self.process = subprocess.Popen(COMMANDS[language], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def close(self) -> None:
        with self.process:
            self.process.kill()

    def call(self, *call: object) -> None:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps(call).encode() + b"\n")
        self.process.stdin.flush()
        assert background(self.process.stdout.readline).result(DEADLINE_S), f"{call} failed in {self.language}"

    def add(self, queue: str, **payload: int) -> None:
        """The job saves as many `steps`, and logs as many `lines`, as its payload says."""
        self.call("add", queue, payload)

    def add_many(self, queue: str, count: int) -> None:
        self.call("add_many", queue, count)

    def start_workers(self, queues: list[str], count: int = 1, **options: int) -> None:
        """Each has its own client and robot. Their polls are spread out, like those of separate processes."""
        for number in range(count):
            time.sleep(POLL_S / count if number else 0)
            self.call("start_worker", queues, {"robot": f"{self.language}-{number}", **options})

    def await_runs(self, count: int) -> None:
        """Waits until the workers have started this many more handlers."""
        self.call("await_runs", count)

    def run_job(self, queue: str, **payload: int) -> None:
        self.add(queue, **payload)
        self.await_runs(1)
