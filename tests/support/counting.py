"""A server whose round trips to a private PostgreSQL are recorded, and ways to tell a job's trips from the timers'."""

import re
import time
import uuid
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from .application import Application
from .postgres import Postgres, sql
from .postgres_proxy import PostgresProxy, Trip
from .processes import BINARY, ENVIRONMENT
from .server import Server
from .waiting import DEADLINE_S

# Long enough that the server has sent a whole pipeline before the first answer arrives.
DELAY_MS = 1
# What a call has set off has ended after this much silence.
QUIET_S = 0.06
SUMMARY_CHARACTERS = 200
# The store puts this around most statements.
WRAPPER = re.compile(r"SELECT \* FROM \((.*)\) q WHERE \(SELECT set_config\(.*")

# The statements of a trip.
Kind = tuple[str, ...]


class CountedLedger:
    """A new database with a server, which runs its background loops only if `has_loops`."""

    def __init__(
        self,
        cleanup: ExitStack,
        postgres: Postgres,
        root: Path,
        *,
        binary: str = BINARY,
        has_loops: bool = False,
        template: str = "template1",
    ) -> None:
        self.database = f"counted_{uuid.uuid4().hex}"
        sql(postgres.url("postgres"), f"CREATE DATABASE {self.database} TEMPLATE {template}")
        # It bypasses the proxy.
        self.direct_url: str = postgres.url(self.database)
        self.proxy = cleanup.enter_context(closing(PostgresProxy(f"{postgres.folder}/.s.PGSQL.5432")))
        self.url = url = f"postgres://postgres@127.0.0.1:{self.proxy.port}/{self.database}"
        self.binary = binary
        arguments = [] if has_loops else ["--no-scheduler", "--no-drains", "--no-relays"]
        options = {"binary": binary, "database_url": url, "env": ENVIRONMENT | {"RUST_LOG": "error"}}
        server = Server(root / self.database, "--migrate", *arguments, maintenance=has_loops, **options)
        self.server = cleanup.enter_context(closing(server))

    def application(self, cleanup: ExitStack, language: str, *, is_private: bool = False) -> Application:
        """One that `is_private` has a server of its own, whose trips count too."""
        url = self.url if is_private else self.server.url
        return cleanup.enter_context(closing(Application(language, url, self.binary)))

    def trips_since(self, first: int) -> list[Trip]:
        return [trip for trip in self.proxy.trips[first:] if not trip.is_setup]

    def watch(self, seconds: float) -> list[Trip]:
        """The trips that begin in this time."""
        first = len(self.proxy.trips)
        time.sleep(seconds)
        return self.trips_since(first)

    def count(self, action: Callable[[], object]) -> list[Trip]:
        """The trips from the start of `action` until the silence after it."""
        first, self.proxy.delay_ms = len(self.proxy.trips), DELAY_MS
        action()
        deadline, seen = time.monotonic() + DEADLINE_S, -1
        while seen != len(self.proxy.trips):
            assert time.monotonic() < deadline, "the server never pauses"
            trips = self.proxy.trips[first:]
            seen = first + len(trips) if all(trip.is_answered for trip in trips) else -1
            time.sleep(QUIET_S if seen >= 0 else QUIET_S / 10)
        self.proxy.delay_ms = 0
        return [trip for trip in trips if not trip.is_setup]


def kinds_of(trips: list[Trip]) -> Counter[Kind]:
    return Counter(tuple(trip.statements) for trip in trips)


def typical(rounds: list[list[Trip]]) -> Counter[Kind]:
    """How many trips of each kind a round has: the lower tercile, because a timer adds trips to some of the rounds."""
    counts = [kinds_of(trips) for trips in rounds]
    kinds = dict.fromkeys(kind for count in counts for kind in count)
    return +Counter({kind: sorted(count[kind] for count in counts)[len(counts) // 3] for kind in kinds})


def summary(statement: str) -> str:
    """One line, with both ends of a long statement, because many begin with the same columns."""
    text = " ".join(word for line in statement.splitlines() for word in line.partition("--")[0].split())
    if wrapped := WRAPPER.fullmatch(text):
        text = wrapped[1].strip()
    if len(text) <= SUMMARY_CHARACTERS:
        return text
    return f"{text[: SUMMARY_CHARACTERS // 2]} ... {text[-SUMMARY_CHARACTERS // 2 :]}"
