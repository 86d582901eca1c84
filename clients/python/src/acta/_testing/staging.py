"""What `enqueue_in` does during a test: it records the jobs, and how to learn whether their transaction commits."""

import uuid
from datetime import datetime
from typing import Any
from urllib.parse import unquote, urlsplit

from .._model.errors import ActaError
from .._model.job import Staged
from .._model.json import encode
from .._transaction import outbox
from .._transaction.staging import Dialect, Staging, Statement, Statements, as_in_sql
from .application import ApplicationConnection
from .databases import query
from .journal import Entry
from .ledger import TestLedger
from .results import predict

# The message gives the innermost savepoint an id without writing to any table. PostgreSQL has no function that returns
# this id, but it is the youngest that the session has locked. The locks have only its lower 32 bits.
TRANSACTION = """WITH assigned AS MATERIALIZED (
    SELECT pg_logical_emit_message(true, 'acta-test', ''), CAST(CAST(pg_current_xact_id() AS text) AS bigint) AS top)
SELECT CAST((SELECT max(top + ((CAST(CAST(transactionid AS text) AS bigint) - top) & 4294967295))
             FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid') AS text)
FROM assigned"""
ISOLATION = "SELECT upper(current_setting('transaction_isolation'))"
_IDENTITY = "SELECT concat(current_database(), ' ', extract(epoch FROM pg_postmaster_start_time()))"
_POSTGRES_TABLE = "SELECT (pg_identify_object(CAST('pg_class' AS regclass), to_regclass(CAST(? AS text)), 0)).identity"
SQLITE_FILE = "SELECT file FROM pragma_database_list WHERE name = ?"
# A relay leaves a deferred row alone until its time, which here is in the year 9999.
_HELD = {"status": "1", "until_ms": "253402300799000"}


class TestStaging(Staging):
    """For one enqueue. A real ledger gets nothing, and an outbox gets rows that no relay delivers."""

    def __init__(self, original: Staging, ledger: TestLedger, connection: Any) -> None:
        vars(self).update(vars(original))
        self.has_relay = True
        self._ledger = ledger
        self._connection = connection
        self._name = f"test-{uuid.uuid4().hex}"

    def _add_to_ledger(self, queue: str, jobs: list[dict[str, Any]], now: datetime) -> Statements[list[Staged]]:
        if (yield from is_the_tests_database(self._ledger)):
            return (yield from super()._add_to_ledger(queue, jobs, now))
        if (level := (yield Statement(ISOLATION, [], returns=True))) != "READ COMMITTED":
            raise ActaError(f"the ledger requires a READ COMMITTED transaction, but this one is {level}")
        for index, job in enumerate(as_in_sql(jobs, now)):
            job.pop("ref", None)
            outbox.checked_payload(f"items[{index}]", queue, job)
        connection = ApplicationConnection(self._connection, "postgresql")
        url = reachable_url(connection)
        results = [] if "signalTo" in jobs[0] else predict(self._ledger, queue, jobs)
        transaction = yield Statement(TRANSACTION, [], returns=True)
        ids = [str(result.id) for result in results]
        self._ledger.record(Entry(self._name, queue, encode(jobs).decode(), url, transaction, None, ids), connection)
        return results

    def _add_to_outbox(
        self, dialect: Dialect, queue: str, jobs: list[dict[str, Any]], now: datetime
    ) -> Statements[list[Staged]]:
        rows, table = outbox.to_rows(queue, as_in_sql(jobs, now)), self.quoted_table(dialect)
        # With a lane or a key, a held row would keep the developer's own rows waiting.
        rows = [row._replace(lane=None, dedup_key=None) for row in rows]
        yield Statement(*outbox.insert(dialect, table, rows, {"message": f"'{self._name}'", **_HELD}))
        connection = ApplicationConnection(self._connection, dialect)
        url, table = yield from self._locate_outbox(dialect, connection)
        transaction = (yield Statement(TRANSACTION, [], returns=True)) if dialect == "postgresql" else None
        entry = Entry(self._name, queue, encode(jobs).decode(), url, transaction, table, [])
        self._ledger.record(entry, connection, is_in_memory=dialect == "sqlite" and not url)
        return [Staged(None, None)] * len(jobs)

    def _locate_outbox(self, dialect: Dialect, connection: ApplicationConnection) -> Statements[tuple[str | None, str]]:
        """The URL and the table's name for the kit's own connection, which lacks the session's settings."""
        table, schema = self.quoted_table(dialect), self.table.rpartition(".")[0]
        if dialect == "sqlite":
            file = yield Statement(SQLITE_FILE, [schema or "main"], returns=True)
            return (f"sqlite:{file}", table.rpartition(".")[2]) if file else (None, table)
        if dialect == "postgresql":
            table = yield Statement(_POSTGRES_TABLE, [table], returns=True)
        elif not schema:
            database = yield Statement("SELECT DATABASE()", [], returns=True)
            table = f"`{database}`.{table}"
        return connection.server_url(), table


def is_the_tests_database(ledger: TestLedger) -> Statements[bool]:
    if not (url := ledger.database_url):
        return False
    identity = yield Statement(_IDENTITY, [], returns=True)
    try:
        return bool(query(url, _IDENTITY) == [identity])
    except ActaError:  # The kit cannot use the application's driver, so it has only the name to compare.
        return bool(identity.rpartition(" ")[0] == unquote(urlsplit(url).path[1:]))


def reachable_url(connection: ApplicationConnection) -> str:
    try:
        if not (url := connection.server_url()):
            raise ActaError("its driver does not reveal the address")
        query(url, "SELECT 1")
    except Exception as error:
        raise ActaError(
            f"the test kit cannot connect to this database to see whether the transaction commits ({error}); "
            "correct that, or give the test a database of its own with the fixture `acta_database_url`"
        ) from None
    return url
