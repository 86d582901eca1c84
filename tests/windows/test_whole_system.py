"""The whole-system test on PostgreSQL, in which Python for Windows runs the clients that have a private server."""

import json
import os
import random
import signal
import socketserver
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from conftest import Machine
from system import scenario
from system.cluster import Cluster
from system.history import record
from system.test_system import test_guarantee  # noqa: F401
from wine import MARKED, kill_all, servers_of

from support import REPOSITORY, background, spawn
from support.postgres_proxy import PostgresProxy


class Scribe(socketserver.StreamRequestHandler):
    def handle(self):
        if (line := self.rfile.readline()).endswith(b"\n"):
            record(self.server.folder, **json.loads(line))


class WineCluster(Cluster):
    def __init__(self, stack, folder):
        super().__init__(os.environ["ACTA_TEST_LINUX_ORCHESTRATOR"], "postgres", folder)
        self.stack = stack
        # Wine has no Unix sockets.
        proxy = stack.enter_context(closing(PostgresProxy(f"{self.postgres.folder}/.s.PGSQL.5432", records=False)))
        scribe = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Scribe))
        scribe.folder, scribe.daemon_threads = folder, True
        background(scribe.serve_forever)
        stack.callback(scribe.shutdown)
        self.windows_environment = os.environ | {
            "ACTA_ORCHESTRATOR": Machine.binary,
            "DATABASE_URL": f"postgres://postgres@127.0.0.1:{proxy.port}/postgres",
            "PYTHONPATH": f"Z:{REPOSITORY / 'clients/python/src'};Z:{REPOSITORY / 'tests'}",
            "SYSTEM_HISTORY_PORT": str(scribe.server_address[1]),
        }

    def is_on_windows(self, name):
        return name in self.named("client", "enqueuer")

    def launch(self, name):
        if not self.is_on_windows(name):
            return super().launch(name)
        (self.folder / f"{name}.pid").write_text("")
        log = self.logs[name] = self.folder / f"logs/{name}.{next(self.starts)}.err"
        # Of the streams that Linux hands to Wine, Python can only open pipes.
        with log.open("wb") as file:
            pipe = self.stack.enter_context(subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file)).stdin
        program = os.environ["ACTA_TEST_WINDOWS_PYTHON"], f"Z:{Path(__file__).with_name('actor.py')}"
        command = [*MARKED, *program, *self.commands[name][3:]]
        process = spawn(command, cwd=self.folder, env=self.windows_environment, stdout=pipe, stderr=pipe)
        self.stack.callback(kill_all, process.pid)
        return process

    def pid_of(self, name):
        if not self.is_on_windows(name):
            return super().pid_of(name)
        return int((self.folder / f"{name}.pid").read_text() or 0)

    def private_servers(self, name):
        return servers_of(self.processes[name].pid)

    def send(self, name, how):
        """Wine turns SIGINT into Ctrl+C."""
        super().send(name, signal.SIGINT if how == signal.SIGTERM and self.is_on_windows(name) else how)


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    seed = os.environ.get("ACTA_SEED") or str(random.randrange(2**32))
    print(f"ACTA_SEED={seed}")
    with ExitStack() as stack, closing(WineCluster(stack, tmp_path_factory.mktemp("system"))) as cluster:
        return scenario.run(cluster, seed, 1)
