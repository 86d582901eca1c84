"""A private PostgreSQL server, and SQL on either kind of application database."""

import os
import shutil
import signal
import sqlite3
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

from .processes import ENVIRONMENT, spawn, tool
from .waiting import DEADLINE_S, wait_for


class SqlError(Exception):
    """A PostgreSQL script failed. Its transaction may have committed."""


def program(name):
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: -float(path.parts[-3]))
    folders = [] if "ACTA_TEST_ONLY_PATH" in os.environ else [str(path.parent) for path in installed]
    return tool(name, "install PostgreSQL 14 or later", os.pathsep.join([*folders, os.environ["PATH"]]))


def sql(url, script):
    """Runs a script on a new connection. For a SELECT, returns its one column as text."""
    if url.startswith("sqlite:"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:"), timeout=DEADLINE_S)) as database:
            execute = database.execute if script.startswith("SELECT") else database.executescript
            return [str(value) for (value,) in execute(script)]
    command = [program("psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", url]
    done = subprocess.run(command, input=script, env=ENVIRONMENT, capture_output=True, text=True, timeout=DEADLINE_S)
    if done.returncode:
        raise SqlError(done.stderr)
    return done.stdout.splitlines()


def data_folder():
    """A new folder, and under root the user who owns it, because PostgreSQL refuses to run as root."""
    # In memory if there is room, because recovery syncs every file.
    has_room = os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 2e9
    folder, owner = tempfile.mkdtemp(prefix="acta-postgres-", dir="/dev/shm" if has_room else None), None
    if os.getuid() == 0:
        import pwd  # Windows has none.

        users = {user.pw_name: user.pw_uid for user in pwd.getpwall()}
        owner = users.get("postgres") or users["nobody"]
        shutil.chown(folder, owner)
    return folder, owner


class Postgres:
    """Listens only on a socket in its own folder, so nothing can take its address while it is down.

    `settings` have the form NAME=VALUE.
    """

    def __init__(self, log, *settings):
        self.log, self.settings, self.process = log, settings, None
        self.folder, self.user = data_folder()

    def url(self, database):
        return f"postgres:///{database}?host={self.folder}&user=postgres"

    def spawn(self, name, *arguments, wrapper=()):
        with open(self.log, "ab") as log:
            command = [*wrapper, program(name), "-D", "data", *arguments]
            return spawn(command, "QUIT", self.user, cwd=self.folder, env=ENVIRONMENT, stdout=log, stderr=log)

    def create(self):
        options = "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync"
        assert self.spawn("initdb", *options).wait() == 0, self.log.read_text()
        self.start()

    def start(self, wrapper=()):
        """`wrapper` is a command that runs the server."""
        settings = [f"--{setting}" for setting in ("listen_addresses=", *self.settings)]
        self.process = self.spawn("postgres", "-k", self.folder, *settings, wrapper=wrapper)
        wait_for("PostgreSQL to start", self.is_ready)

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        try:
            return sql(self.url("postgres"), "SELECT 1")
        except SqlError:
            return False

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        self.process.wait()

    def crash(self):
        """An immediate shutdown: no buffer is written, and the next start recovers from the log."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def close(self):
        if self.process:
            self.crash()
        shutil.rmtree(self.folder)
