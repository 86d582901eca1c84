"""A real server for tests, whose clock they can move. With pytest, use the fixtures `acta_server` and `acta_client`."""

import os
import re
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Literal

from typing_extensions import Self

from ._clients.client import BaseClient, Client
from ._encryption.cipher import AnyKeyReader
from ._model.errors import ActaError
from ._model.job import Job
from ._model.request import UnusableBinary
from ._testing import enqueued, interception
from ._testing.commits import remove_held_rows
from ._testing.driver import Driver
from ._testing.ledger import TestLedger, publish
from ._transaction.outbox import USUAL_TABLE
from ._transport import http as _http
from ._transport.connections import Connections
from ._transport.endpoint import Endpoint
from ._transport.launcher import ServerProcess, find_binary
from ._worker.task import Task
from ._worker.worker import Worker

__all__ = ["Driver", "Server"]

# Environment variables with these prefixes are withheld, because they could point the server at a real ledger.
_SETTINGS = ("ORCHESTRATOR_", "TS_QUEUE_", "DATABASE_URL", "ACTA_URL")


class Server:
    """`orchestrator serve` on a temporary SQLite ledger, which `close` deletes. `arguments` go to `serve`.

    With `database_url` it serves the ledger in that PostgreSQL database instead, and creates it if there is none.
    The binary is ACTA_ORCHESTRATOR, that of the `server` extra, or `orchestrator` in this Python environment or on
    the PATH.

    Without pytest, use it in a `with` block. With pytest, there are three fixtures:

    - `acta_server` is a server with an empty ledger. During the test, every client with a database URL or none uses it,
      even one that was created on import or in a child process. A client of a real server raises `ActaError` instead
      of writing to it, until you `attach` it.
    - `acta_client` is a client of that server. Both read with the encryption keys of all clients in the process.
    - Override `acta_database_url` to keep the ledger in the application's own PostgreSQL database, with a new database
      for each test. SQL that calls `acta.enqueue` needs that. Such a server runs due jobs, but cannot skip time.

    A job from `enqueue_in` arrives here once its transaction has committed, which the kit asks the database on a
    connection of its own. A ledger in that database gets nothing. An outbox gets rows that no relay delivers, and
    `close` deletes them. Inside Django's `TestCase`, the end of your outermost `atomic()` counts as the commit.

    A step from `step_in` is saved here in the same way, and the database needs neither a ledger nor an outbox. In tests
    it may also be SQLite or MySQL, where the kit creates the table `acta_test_steps` to see the commit.

    A payload that a task refuses fails at once, and does not wait for a newer worker. Neither does a Django task
    that cannot be imported: the driver raises its `ImportError`.
    """

    def __init__(self, *arguments: str, database_url: str | None = None) -> None:
        try:
            binary = find_binary()
        except UnusableBinary as error:
            raise ActaError(str(error)) from None
        with ExitStack() as stack:
            self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="acta-")))
            provider = "postgres" if database_url else "sqlite"
            self._command = [binary, "--root", str(self._folder / "ledger"), "--provider", provider, "--json"]
            self._environment = {name: value for name, value in os.environ.items() if not name.startswith(_SETTINGS)}
            if database_url:
                self._environment["DATABASE_URL"] = _without_driver(database_url)
                self._run(self._command, "migrate")
            # Only a new SQLite ledger can have the clock.
            self._has_clock = not database_url
            clock = ["--test-clock"] if self._has_clock else []
            if not (url := self._start(stack, *clock, *arguments)):
                raise ActaError(f"{binary} did not start: {self.log()}")
            self.url: str = url
            interception.install()
            self._ledger = TestLedger(url, self._folder)
            has_relay = any(argument.startswith("--outbox") for argument in arguments)
            stack.enter_context(self._ledger.serving(self._environment.get("DATABASE_URL"), has_relay))
            self._client = stack.enter_context(self._connect())
            self._cleanup = stack.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the server, and give attached clients their own server back."""
        self._cleanup.close()

    def attach(self, client: BaseClient) -> None:
        """Send a client's requests here until `close`, and those of its queues, workers and tasks."""
        self._redirect(client._http)

    def driver(self, *workers: Worker, raise_errors: bool = True) -> Driver:
        """Runs these workers' handlers in the caller's thread, and skips time.

        A handler's exception is recorded and then raised. Without `raise_errors` the job goes on to its retries.
        A step's short back-off takes no time, and neither does a short wait for its limit.
        """
        return Driver(self._client, workers, self._has_clock, raise_errors)

    def assert_enqueued(
        self, job: Task[..., Any] | str | None = None, payload: Any = ..., *, queue: str | None = None, count: int = 1
    ) -> list[Job]:
        """Assert that exactly `count` jobs in any state match, and return them, oldest first.

        `job` is a task or a job name. A task's payload is a dict of the arguments that were passed.

        A failure lists what was enqueued.
        """
        __tracebackhide__ = True
        if isinstance(job, Task):
            queue, job = queue or job._queue.name, job.name
        return enqueued.check(self._client, self._ledger, job, payload, queue, count)

    def run(self, *arguments: str) -> str:
        """Run an `orchestrator` command on this ledger, and return its JSON output."""
        with self._ledger.locked() as journal:
            self._ledger.deliver()
            arguments = tuple(os.fsdecode(journal.with_ledger_ids(os.fsencode(argument))) for argument in arguments)
        output = self._run(self._command, *arguments)
        with self._ledger.locked() as journal:
            return journal.with_stand_ins(output.encode()).decode()

    def outbox_ddl(self, database: Literal["postgres", "mysql", "sqlite"], table: str = USUAL_TABLE) -> str:
        """The SQL that creates an outbox table."""
        return self._run([self._command[0]], "outbox", "ddl", "--for", database, "--table", table)

    def relay(self, database: str | os.PathLike[str], table: str = USUAL_TABLE) -> None:
        """Deliver the committed rows of an outbox to this ledger. `database` is a URL, or a SQLite file's path.

        Only rows that your own SQL has inserted need this, and those of a bare mysqlclient connection, which does not
        reveal its address. It takes every pending row, so use a database that belongs to the test.
        """
        source = _without_driver(os.fspath(database))
        if not source.startswith(("postgres://", "postgresql://", "mysql://")):
            source = f"sqlite:{os.path.abspath(re.sub('^sqlite:(///)?', '', source))}"
        with self._ledger.locked() as journal:
            self._ledger.deliver(source)
            remove_held_rows([entry for entry in journal.entries if entry.name not in journal.pending], source)
        self.run("outbox", "relay", "--source", source, "--table", table, "--until-idle")

    def log(self) -> str:
        """What the server has logged so far."""
        return (self._folder / "log").read_text(encoding="utf-8", errors="replace")

    def _connect(self) -> Client:
        client = Client(self.url)
        client._cipher = client._middleware.cipher = AnyKeyReader(client._cipher)
        return client

    def _start(self, stack: ExitStack, *arguments: str) -> str | None:
        """Return the server's URL. If it does not start, the log says why."""
        opening = [] if "--allow-anonymous" in arguments else ["--allow-anonymous"]
        command = [*self._command, "serve", "--listen", "127.0.0.1:0", *opening, *arguments]
        with (self._folder / "log").open("wb") as log:
            process = ServerProcess(command, environment=self._environment, folder=self._folder, log=log)
            stack.callback(process.kill)
            if address := process.started.result():
                return address.url
            log.write("\n".join(process.output).encode())
        return None

    def _run(self, command: list[str], *arguments: str) -> str:
        done = subprocess.run(
            [*command, *arguments], cwd=self._folder, env=self._environment, capture_output=True, encoding="utf-8"
        )
        if done.returncode:
            raise ActaError(f"orchestrator {' '.join(arguments[:2])} exited with {done.returncode}: {done.stderr}")
        return done.stdout

    def _take_over_clients(self) -> None:
        self._ledger.is_exclusive = True
        publish()
        # An application creates its client when it is imported, before a fixture can set ACTA_URL.
        for http in list(_http.instances):
            if http.endpoint.is_from_environment:
                self._redirect(http)

    def _redirect(self, http: _http.Http) -> None:
        self._cleanup.callback(vars(http).update, endpoint=http.endpoint, connections=http.connections)
        http.endpoint = Endpoint(self.url, None)
        http.connections = Connections(http.endpoint, verify=False)
        self._cleanup.callback(http.connections.close)


def _without_driver(url: str) -> str:
    """SQLAlchemy's URLs name a driver, as in `postgresql+psycopg://`."""
    return re.sub(r"^mariadb://", "mysql://", re.sub(r"^(\w+)\+\w+://", r"\1://", url))
