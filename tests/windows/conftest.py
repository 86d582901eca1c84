"""Runs the Windows binary in ACTA_TEST_ORCHESTRATOR: under Wine, or directly on Windows."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from support import tool

BINARY = Path(os.environ["ACTA_TEST_ORCHESTRATOR"]).resolve()
LAUNCHER = [] if sys.platform == "win32" else [tool("wine")]
# They find, freeze and kill processes through Linux.
collect_ignore = [] if LAUNCHER else ["test_clients.py", "test_whole_system.py"]


class Machine:
    """A folder with a ledger of its own."""

    binary = f"Z:{BINARY}".replace("/", "\\") if LAUNCHER else str(BINARY)

    def __init__(self, folder, provider):
        self.folder = folder
        self.environment = {**os.environ, "TS_QUEUE_PROVIDER": provider, "LC_ALL": "C.UTF-8"}
        self.processes = []

    def write(self, name, content):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)

    def robot(self, *lines, arguments=(), **fields):
        """Writes a batch file and its jobdef, `robot/job.json`. The batch file finds the binary in %BINARY%."""
        self.write("robot/task.cmd", "\r\n".join(["@echo off", *lines, ""]))
        jobdef = {"name": "work", "command": ["./task.cmd", *arguments], "env": {"BINARY": self.binary}}
        self.write("robot/job.json", json.dumps(jobdef | fields))

    def start(self, *arguments):
        process = subprocess.Popen(
            [*LAUNCHER, BINARY, *arguments],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
        )
        self.processes.append(process)
        return process

    def finish(self, process, code=0):
        """Its output, with the errors if it is expected to fail."""
        out, errors = process.communicate(timeout=300)
        assert process.returncode == code, out + errors
        assert "\\\\?\\" not in out + errors
        return out + errors if code else out

    def run(self, *arguments, code=0):
        return self.finish(self.start(*arguments), code)

    def add(self, queue, *arguments):
        return self.run("buildout", "add", "--queue", queue, "--job-name", "work", *arguments).strip()

    def states(self, queue):
        return json.loads(self.run("queues", "show", "--queue", queue, "--json"))["states"]

    def serve(self, *arguments):
        """The URL of a new server."""
        server = self.start("--json", "serve", "--listen", "127.0.0.1:0", "--allow-anonymous", *arguments)
        return json.loads(server.stdout.readline())["url"]

    def close(self):
        for process in self.processes:
            with process:
                process.kill()


def machine_on(tmp_path, provider):
    folder = tmp_path / "Büro Köln"
    folder.mkdir()
    machine = Machine(folder, provider)
    yield machine
    machine.close()


@pytest.fixture
def machine(tmp_path):
    yield from machine_on(tmp_path, "sqlite")


@pytest.fixture(params=["sqlite", "file"])
def any_ledger(tmp_path, request):
    yield from machine_on(tmp_path, request.param)
