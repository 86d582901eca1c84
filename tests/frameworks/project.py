"""A user's project, whose files and commands are those of the guide."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import httpx

from support import BINARY, ENVIRONMENT, REPOSITORY, TIMEOUT, eventually, spawn
from support.postgres import Postgres, sql
from support.server import reserve_port

GUIDE = (REPOSITORY / "docs/guides/frameworks.md").read_text(encoding="utf-8")
# Each block of code starts with a comment that names its file.
FILES = {name: code for code, name in re.findall(r"```(?:py|typescript)\n((?:#|//) (\S+)\n.*?)```", GUIDE, re.DOTALL)}
COMMANDS = "".join(re.findall(r"```bash\n(.*?)```", GUIDE, re.DOTALL)).splitlines()

# The key is checked at the commit, so a repeated order is rolled back after its job has been written.
ORDERS = "CREATE TABLE orders (id integer PRIMARY KEY DEFERRABLE INITIALLY DEFERRED)"


def command_with(words: str) -> str:
    (command,) = (line for line in COMMANDS if words in line)
    return command


class Project:
    def __init__(self, folder: Path, postgres: Postgres) -> None:
        self.folder, self.postgres = folder.resolve(), postgres
        sql(postgres.url("postgres"), f"CREATE DATABASE {folder.name}")
        self.database = postgres.url(folder.name)
        self.port = reserve_port(self)
        self.processes: list[subprocess.Popen[bytes]] = []
        programs = [str(Path(sys.executable).parent), str(folder / "node_modules/.bin"), os.environ["PATH"]]
        self.env = ENVIRONMENT | {
            "ACTA_ORCHESTRATOR": BINARY,
            "ACTA_URL": self.database,
            "HOME": str(folder),
            "PATH": os.pathsep.join(programs),
            "PORT": str(self.port),
        }
        sql(self.database, ORDERS)

    def copy(self, *names: str) -> None:
        """Takes files from the guide."""
        for name in names:
            self.append(name, FILES[name])

    def append(self, name: str, text: str) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a", encoding="utf-8") as file:
            file.write(text)

    def replace(self, name: str, old: str, new: str) -> None:
        path = self.folder / name
        text = path.read_text(encoding="utf-8")
        assert old in text
        path.write_text(text.replace(old, new), encoding="utf-8")

    def start(self, command: str) -> subprocess.Popen[bytes]:
        process = spawn(["sh", "-c", f"exec env {command}"], cwd=self.folder, env=self.env, start_new_session=True)
        self.processes.append(process)
        return process

    def run(self, command: str) -> None:
        assert self.start(command).wait(5 * TIMEOUT) == 0

    def boot(self, command: str) -> None:
        """Starts a web server while the database is down, and starts the database once that server answers."""

        def answers() -> bool:
            assert server.poll() is None
            with suppress(httpx.ConnectError):
                return self.post("/missing").status_code == 404
            return False

        self.postgres.crash()
        server = self.start(command)
        try:
            eventually(answers)
        finally:
            self.postgres.start()

    def post(self, path: str) -> httpx.Response:
        return httpx.post(f"http://127.0.0.1:{self.port}{path}", timeout=TIMEOUT, trust_env=False)

    def orchestrator(self, *arguments: str) -> list[dict]:
        command = [BINARY, "--json", *arguments]
        output = subprocess.check_output(command, cwd=self.folder, env=self.env, text=True, timeout=TIMEOUT)
        return [json.loads(line) for line in output.splitlines()]

    def add(self, name: str) -> str:
        """Adds a job with two attempts, for a handler that the test has added to the guide's."""
        options = f"""name => '{name}', max_attempts => 2, backoff => '"none"'"""
        (job_id,) = sql(self.database, f"SELECT id FROM acta.enqueue('plain/orders', '{{}}', {options})")
        return job_id

    def job(self, job_id: str) -> dict:
        return self.orchestrator("jobs", "show", job_id)[0]

    def wait_for(self, job_id: str, status: str) -> dict:
        return eventually(lambda: (job := self.job(job_id))["status"] == status and job)

    def check_shipped(self, *orders: int) -> None:
        """These orders have one job each, which succeeds, and there is no other job."""
        jobs = self.orchestrator("jobs", "list", "--queue", "plain/orders")
        assert sorted(job["payload"]["order"] for job in jobs) == list(orders)
        for job in jobs:
            self.wait_for(job["id"], "succeeded")

    def check_stream(self) -> None:
        """A browser's events come while the job is unfinished, and go on to its end."""
        (job_id,) = sql(self.database, "SELECT id FROM acta.enqueue('plain/unserved', '{}')")
        with httpx.stream(
            "GET", f"http://127.0.0.1:{self.port}/events/{job_id}", timeout=TIMEOUT, trust_env=False
        ) as sent:
            events = (
                json.loads(line.removeprefix("data: ")) for line in sent.iter_lines() if line.startswith("data: ")
            )
            assert (sent.headers["content-type"], next(events)["state"]) == ("text/event-stream", "ready")
            self.orchestrator("jobs", "cancel", job_id)
            assert [(event["type"], event["state"]) for event in events] == [("end", "cancelled")]

    def running(self) -> dict[int, str]:
        """The command lines of the processes in the folder, which includes those in other sessions."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (process / "cwd").readlink().is_relative_to(self.folder):
                    found[int(process.name)] = (process / "cmdline").read_text()
        return found

    def private_servers(self) -> int:
        return sum("private-server" in command for command in self.running().values())

    def terminate(self) -> None:
        """Sends SIGTERM to the commands alone, as a supervisor does."""
        for process in self.processes:
            process.terminate()

    def check_nothing_is_left(self) -> None:
        eventually(lambda: not self.running())

    def close(self) -> None:
        for pid in self.running():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self.processes:
            process.wait()
