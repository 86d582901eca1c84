"""The statements that add items in an application's transaction: to the ledger, or to the outbox."""

import json
import re
from collections.abc import Generator
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, NamedTuple, TypeVar, cast

from .._hooks.tracing import trace_headers
from .._model.errors import ActaError
from .._model.job import Staged
from .._model.json import encode
from .._model.wire import timestamp
from .outbox import USUAL_TABLE, OutboxFile, insert, to_rows

Dialect = Literal["postgresql", "mysql", "sqlite"]


@dataclass(frozen=True)
class Statement:
    """SQL with `?` for each text parameter. If it `returns` anything, that is one text value."""

    sql: str
    parameters: list[str | None]
    returns: bool = False
    # Only for SQLite.
    returns_rows: bool = False


T = TypeVar("T")
Statements = Generator[Statement, Any, T]

# Not `to_regprocedure`, which fails for a role that may not use the schema.
_PROBE = """SELECT CAST(json_build_array(
    EXISTS (SELECT FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
            WHERE n.nspname = 'acta' AND p.proname = 'enqueue_many'),
    to_regclass(CAST(? AS text)) IS NOT NULL,
    extract(epoch FROM clock_timestamp())) AS text)"""
# The format of the previous release. On an older ledger, `_ENQUEUE` adds nothing and returns NULL.
_MIN_FORMAT = 19
_ENQUEUE = f"""SELECT CAST(json_agg(to_json(added) ORDER BY ordinality) AS text)
FROM acta.enqueue_many(CAST(? AS text), CAST(CAST(? AS text) AS json)) WITH ORDINALITY added
WHERE (SELECT format FROM acta.ledger WHERE one) >= {_MIN_FORMAT}"""
_SIGNAL = "SELECT acta.signal(CAST(? AS text), CAST(? AS text), CAST(? AS text), CAST(CAST(? AS text) AS json))"
_WAKE = "SELECT CAST(acta.wake(CAST(? AS text)) AS text)"
_MYSQL_NO_SUCH_TABLE = 1146

OLD_LEDGER = "the ledger in this database is too old; upgrade `orchestrator`, and run `orchestrator migrate`"


class NoLedger(ActaError):
    """A PostgreSQL database has neither a ledger nor an outbox that is relayed. The transaction is unharmed."""


class Written(NamedTuple):
    items: list[Staged]
    # Set if the items are in a SQLite outbox, of which the client's private server must be told.
    file: OutboxFile | None = None


class Staging:
    def __init__(self, outbox: str | None, wake: bool, has_relay: bool) -> None:
        """`has_relay` says that the user has arranged for one, by the option or on a shared server."""
        if outbox is not None and not re.fullmatch(r"([a-z_][a-z0-9_]*\.)?[a-z_][a-z0-9_]*", outbox):
            raise ValueError(f"invalid outbox {outbox!r}: use a table's name in lower case, such as {USUAL_TABLE}")
        self._forces_outbox = outbox is not None
        self.table = outbox or USUAL_TABLE
        self._wake = wake
        self.has_relay = has_relay
        # The entry of Django's `DATABASES` that its workers relay.
        self.relayed_alias: str | None = None

    def statements(
        self, dialect: Dialect, queue: str, jobs: list[dict[str, Any]], alias: str | None
    ) -> Statements[Written]:
        """`jobs` are encoded items, or else one signal in the form of its outbox row."""
        if not jobs:
            return Written([])
        has_ledger, has_outbox, now = False, True, datetime.now(timezone.utc)
        if dialect == "postgresql":
            probe = Statement(_PROBE, [self.quoted_table(dialect)], returns=True)
            has_ledger, has_outbox, epoch = json.loads((yield probe))
            now = datetime.fromtimestamp(epoch, timezone.utc)
        context = trace_headers()
        jobs = [{"payload": None, **context, **job} for job in jobs]
        if has_ledger and not self._forces_outbox:
            return Written((yield from self._add_to_ledger(queue, jobs, now)))
        if not has_outbox:
            raise self.missing_table(dialect)
        write = self._add_to_outbox(dialect, queue, jobs, now)
        if self.has_relay or (alias and alias == self.relayed_alias):
            return Written((yield from write))
        places = (yield from _sqlite_places(self.table)) if dialect == "sqlite" else {}
        if any(place.path for place in places.values()):
            staged = yield from write
            if (file := (yield from _with_table(places))).path:
                return Written(staged, file)
        raise self._missing_relay(dialect)

    def _add_to_ledger(self, queue: str, jobs: list[dict[str, Any]], now: datetime) -> Statements[list[Staged]]:
        if target := jobs[0].get("signalTo"):
            yield Statement(
                _SIGNAL, [queue, target, jobs[0]["name"], encode(jobs[0]["payload"]).decode()], returns=True
            )
            rows = "[]"
        else:
            rows = yield Statement(_ENQUEUE, [queue, encode(as_in_sql(jobs, now)).decode()], returns=True)
        if rows is None:
            raise ActaError(OLD_LEDGER)
        if self._wake:
            yield Statement(_WAKE, [queue], returns=True)
        return [Staged(row["id"], row["created"], bool(row["payload_differs"])) for row in json.loads(rows)]

    def _add_to_outbox(
        self, dialect: Dialect, queue: str, jobs: list[dict[str, Any]], now: datetime
    ) -> Statements[list[Staged]]:
        yield Statement(*insert(dialect, self.quoted_table(dialect), to_rows(queue, as_in_sql(jobs, now)), {}))
        return [Staged(None, None)] * len(jobs)

    def quoted_table(self, dialect: Dialect) -> str:
        quote = "`" if dialect == "mysql" else '"'
        return ".".join(f"{quote}{part}{quote}" for part in self.table.split("."))

    def missing_table(self, dialect: Dialect) -> ActaError:
        option = "" if self.table == USUAL_TABLE else f" --table {self.table}"
        may_have_ledger = dialect == "postgresql" and not self._forces_outbox
        nor_ledger = " and no ledger" if may_have_ledger else ""
        and_relay = ", and run a relay" if self.has_relay else ""
        return (NoLedger if may_have_ledger else ActaError)(
            f"this database has no table {self.table}{nor_ledger}; create the table with the output of "
            f"`orchestrator outbox ddl --for {dialect.replace('postgresql', 'postgres')}{option}`{and_relay}"
        )

    def _missing_relay(self, dialect: Dialect) -> ActaError:
        if dialect == "sqlite":
            advice = "keep the table in a file"
        else:
            url = f"{dialect.replace('postgresql', 'postgres')}://USER:PASSWORD@HOST/DATABASE"
            advice = f"give this client and its workers' clients `relay=\"{url}\"` with this database's URL"
        return (NoLedger if dialect == "postgresql" and not self._forces_outbox else ActaError)(
            f"nothing would deliver these jobs from the table {self.table} to the ledger; {advice}, or pass "
            '`relay="elsewhere"` if `orchestrator serve --outbox` or `orchestrator outbox relay` does it. '
            "ACTA_RELAY takes the same values"
        )

    def is_missing_table(self, error: Exception) -> bool:
        """Whether this is SQLite's or MySQL's error for an absent outbox."""
        # SQLAlchemy and Django raise their own error from the driver's.
        for raised in (error, error.__cause__):
            if raised is not None and raised.args[:1] == (_MYSQL_NO_SUCH_TABLE,):
                return f"{self.table}'" in str(raised.args[-1])
        # SQLite has no code for it.
        return bool(re.search(rf"no such table: \S*{self.table}", str(error)))


def _sqlite_places(table: str) -> Statements[dict[str, OutboxFile]]:
    """Where the table may be, by schema, in the order in which SQLite looks for it.

    `SELECT FROM pragma_database_list` would begin to read, after which a write fails at once if another came between.
    """
    schema, _, name = table.rpartition(".")
    rows = yield Statement("PRAGMA database_list", [], returns_rows=True)
    files = {each.lower(): file for _, each, file in rows if each != "temp"}
    return {each: OutboxFile(file, name) for each, file in files.items() if schema in ("", each)}


def _with_table(places: dict[str, OutboxFile]) -> Statements[OutboxFile]:
    """The file that has the table. Call it after the write, because it reads if databases are attached."""
    *earlier, (_, last) = places.items()
    for schema, file in earlier:
        quoted = schema.replace('"', '""')
        if (yield Statement(f'PRAGMA "{quoted}".table_info("{file.table}")', [], returns_rows=True)):
            return file
    return last


def as_in_sql(jobs: list[dict[str, Any]], now: datetime) -> list[dict[str, Any]]:
    """SQL and the outbox lack two conveniences of the HTTP API: `unique`, and times relative to now."""
    return [_job_in_sql(index, job.copy(), now) for index, job in enumerate(jobs)]


def _job_in_sql(index: int, job: dict[str, Any], now: datetime) -> dict[str, Any]:
    if "attachments" in job:
        raise ValueError(
            f"items[{index}] has attachments, which a transaction cannot add; use enqueue after the commit"
        )
    if job.pop("unique", False) and "dedupKey" not in job:
        if "key" not in job:
            raise ValueError(f"items[{index}] is unique, so it needs a key")
        job["dedupKey"] = job["key"]
    for name in ("runAt", "expiresAt"):
        if cast(str, job.get(name, "")).endswith("ms"):
            job[name] = timestamp(name, now + timedelta(milliseconds=int(job[name].removesuffix("ms"))))
    return job
