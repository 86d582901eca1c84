"""The databases and processes of one run. A process is named ROLE-SUFFIX, and writes to files in logs/."""

import itertools
import signal
import subprocess
from contextlib import ExitStack, nullcontext
from pathlib import Path

from support import DEADLINE_S, ENVIRONMENT, Server, servers_of, spawn, wait_for
from support.postgres import Postgres, sql

from .api import Api
from .history import record


class Cluster:
    def __init__(self, binary, provider, folder, postgres=None):
        self.binary, self.folder = binary, folder
        self.servers, self.commands, self.processes = {}, {}, {}
        self.logs, self.starts, self.server_logs = {}, itertools.count(), ExitStack()
        self.environment = {**ENVIRONMENT, "TS_QUEUE_PROVIDER": provider, "PYTHONPATH": str(Path(__file__).parents[1])}
        self.environment["ACTA_ORCHESTRATOR"] = binary
        # Killed workers leave their temporary files behind.
        self.environment["TMPDIR"] = str(folder / "scratch")
        for name in "logs", "caught", "scratch":
            (folder / name).mkdir()
        (folder / "history.jsonl").touch()
        self.postgres = postgres or (Postgres(folder / "logs/postgres.log") if provider == "postgres" else None)
        self.shop = self.postgres.url("shop") if self.postgres else f"sqlite:{folder}/shop.db"

    def create_databases(self):
        if self.postgres:
            self.postgres.create()
            self.environment["DATABASE_URL"] = self.postgres.url("postgres")
            sql(self.postgres.url("postgres"), "CREATE DATABASE shop")
        else:
            sql(self.shop, "PRAGMA journal_mode = wal")
        ddl = self.cli("outbox", "ddl", "--for", self.environment["TS_QUEUE_PROVIDER"]).stdout
        sql(self.shop, f"{ddl} CREATE TABLE orders (name text PRIMARY KEY);")
        self.cli("migrate")
        self.api = Api(self.folder, self.token("operator", "--role=operator"))

    def cli(self, *arguments, check=True):
        options = {"cwd": self.folder, "env": self.environment, "timeout": DEADLINE_S}
        done = subprocess.run([self.binary, *arguments], capture_output=True, text=True, **options)
        assert not (check and done.returncode), f"{arguments}: {done.stderr}"
        return done

    def token(self, name, *rights):
        return self.cli("tokens", "create", name, *rights).stdout.strip()

    def names(self):
        return [*self.servers, *self.commands]

    def named(self, *roles):
        return [name for name in self.names() if name.split("-")[0] in roles]

    def pid_of(self, name):
        """The id that the process itself knows."""
        return self.processes[name].pid

    def name_of(self, pid):
        return next((name for name in self.processes if self.pid_of(name) == int(pid)), None)

    def private_servers(self, name):
        return servers_of(self.processes[name].pid)

    def server_environment(self, _name):
        return self.environment

    def working(self):
        """The context in which the clients and workers run, after the set-up and before the evidence is read."""
        return nullcontext()

    def add_server(self, name, *arguments):
        """Starts a server, which keeps its address through restarts."""
        self.logs[name] = self.folder / f"logs/{name}.err"
        log = self.server_logs.enter_context(self.logs[name].open("ab"))
        environment = self.server_environment(name)
        options = {"provider": environment["TS_QUEUE_PROVIDER"], "cwd": self.folder, "env": environment}
        server = Server(".orchestrator", *arguments, binary=self.binary, maintenance=True, stderr=log, **options)
        self.servers[name], self.processes[name] = server, server.process
        (self.folder / f"{name}.port").write_text(str(server.port))

    def start(self, *names):
        """Waits until they are up, because a process may exit if its database is down when it starts."""
        for name in names:
            self.processes[name] = self.launch(name)
        for name in names:
            wait_for(f"{name} to start", lambda name=name: self.is_up(name))

    def launch(self, name):
        if server := self.servers.get(name):
            server.start()
            return server.process
        log = self.logs[name] = self.folder / f"logs/{name}.{next(self.starts)}.err"
        with log.with_suffix(".out").open("wb") as output, log.open("wb") as errors:
            return spawn(self.commands[name], cwd=self.folder, env=self.environment, stdout=output, stderr=errors)

    def is_up(self, name):
        assert self.processes[name].poll() is None, f"{name} exited: {self.logs[name].read_text()}"
        if name in self.named("library", "client"):
            return any(worker["pid"] == self.pid_of(name) for worker in self.api.call("/workers")["items"])
        return name not in self.named("relay") or "relaying" in self.logs[name].read_text()

    def stop(self, *names, how=signal.SIGKILL):
        for name in names:
            if how == signal.SIGTERM:
                record(self.folder, "terminated", pid=self.pid_of(name))
            self.send(name, how)
        self.join(*names, expected=-how if how == signal.SIGKILL else 0)

    def send(self, name, how):
        self.processes[name].send_signal(how)

    def join(self, *names, expected=0):
        for name in names:
            if (code := self.processes[name].wait(DEADLINE_S)) != expected:
                record(self.folder, "error", what=f"{name} exited with {code}: {self.logs[name].read_text()}")
            del self.processes[name]

    def release_caught(self):
        for path in [*self.folder.glob("trap-*"), *self.folder.glob("caught/*")]:
            path.unlink(missing_ok=True)

    def close(self):
        try:
            self.stop(*self.processes)
            self.release_caught()
        finally:
            self.server_logs.close()
            if self.postgres:
                self.postgres.close()
