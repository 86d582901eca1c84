"""What `step_in` does during a test: the step is saved in the test's ledger once its transaction has committed."""

import json
import uuid
from typing import Any

from .._model.json import MAX_VALUE_BYTES, encode
from .._transaction.connection import diagnose
from .._transaction.savepoints import NoTransaction, TransactionEnded
from .._transaction.staging import Statement, Statements
from .._transaction.step_record import StepRecord, StepRefused
from .application import ApplicationConnection
from .databases import query
from .journal import Entry, SavedStep
from .ledger import TestLedger
from .staging import SQLITE_FILE, TRANSACTION, is_the_tests_database, reachable_url

# SQLite and MySQL have no id of a transaction to ask about, so a row in this table stands for the step.
_TABLE = "acta_test_steps"
_ID_COLUMNS = {"sqlite": "id integer PRIMARY KEY", "mysql": "id serial"}
_ABORTED_TRANSACTION = "25P02"
_HAS_SURVIVED = "SELECT CAST(pg_xact_status(CAST(CAST(? AS text) AS xid8)) <> 'aborted' AS text)"


class TestStepRecord(StepRecord):
    """A ledger in the application's database gets nothing, unless it is the test's."""

    def __init__(self, original: StepRecord, ledger: TestLedger, robot: str) -> None:
        vars(self).update(vars(original))
        self._ledger = ledger
        self._robot = robot
        self._id = uuid.uuid4().hex
        self._is_real = False
        # Where the kit's own connection sees the commit. A database in memory has no URL.
        self._url: str | None = None
        self._table: str | None = None

    def prepare(self) -> Statements[None]:
        dialect = self.driver.dialect
        yield Statement("SELECT 1", [])  # A lazy session must be connected.
        self._connection = ApplicationConnection(self.driver.connection, dialect)
        if self._connection.has_only_test_case_open:
            raise NoTransaction
        if dialect == "sqlite":
            yield from self._prepare_sqlite()
        elif dialect == "mysql":
            yield from self._prepare_mysql()
        elif (yield from is_the_tests_database(self._ledger)):
            self._is_real = True
        else:
            self._url = reachable_url(self._connection)

    def begin(self) -> Statements[tuple[bool, Any]]:
        if self._is_real:
            return (yield from super().begin())
        if (earlier := self._latest_entry()) and earlier.step and (yield from self._has_survived(earlier)):
            return True, json.loads(earlier.step["value"])
        yield from self._mark_transaction()
        return False, None

    def save(self, stored: Any) -> Statements[str | None]:
        if self._is_real:
            return (yield from super().save(stored))
        if not (yield from self._is_in_marked_transaction()):
            raise TransactionEnded
        if len(value := encode(stored)) > MAX_VALUE_BYTES:
            raise StepRefused(f"the value has {len(value)} bytes; up to {MAX_VALUE_BYTES} are allowed")
        name, transaction = f"test-{self._id}", None
        if self._table:
            yield Statement(f"INSERT INTO {self._table} (message) VALUES (?)", [name])
        else:
            transaction = yield Statement(TRANSACTION, [], returns=True)
        step = SavedStep(
            queue=self.queue, id=self.job_id, robot=self._robot, fence=self.fence, name=self.name, value=value.decode()
        )
        entry = Entry(name, self.queue, "[]", self._url, transaction, self._table, [], step)
        self._ledger.record(entry, self._connection, is_in_memory=not self._url)
        # Only the connection's own thread can ask a database in memory, and an async handler's thread soon ends.
        self._connection.on_django_commit(self._ledger.deliver)
        return None

    def is_saved(self) -> Statements[bool]:
        if self._is_real:
            return (yield from super().is_saved())
        return (earlier := self._latest_entry()) is not None and (yield from self._has_survived(earlier))

    def mark(self) -> Statements[str]:
        if not self._table:
            return (yield from super().mark())
        yield Statement(f"INSERT INTO {self._table} (message) VALUES (?)", [self._id])
        return self._id

    def has_mark(self, mark: str) -> Statements[bool]:
        if not self._table:
            return (yield from super().has_mark(mark))
        return bool((yield Statement(f"SELECT count(*) FROM {self._table} WHERE message = ?", [mark], returns=True)))

    def _prepare_sqlite(self) -> Statements[None]:
        file = yield Statement(SQLITE_FILE, ["main"], returns=True)
        if not file and self.driver.is_async:
            raise self.problem("the test kit cannot see the commits of an async database in memory; use a file")
        self._url, self._table = f"sqlite:{file}" if file else None, _TABLE
        yield Statement(self._table_ddl(), [])
        # The driver begins its transaction at the first write. A savepoint before that would commit at its release.
        yield Statement(f"DELETE FROM {_TABLE} WHERE 0", [])
        if not self._connection.is_in_sqlite_transaction:
            raise NoTransaction

    def _prepare_mysql(self) -> Statements[None]:
        # Outside a transaction, MySQL takes a savepoint and forgets it at once.
        yield from self._mark_transaction()
        if not (yield from self._is_in_marked_transaction()):
            raise NoTransaction
        database = yield Statement("SELECT DATABASE()", [], returns=True)
        self._url, self._table = reachable_url(self._connection), f"`{database}`.{_TABLE}"
        query(self._url, self._table_ddl())  # On the application's connection, it would commit.

    def _table_ddl(self) -> str:
        return f"CREATE TABLE IF NOT EXISTS {self._table} ({_ID_COLUMNS[self.driver.dialect]}, message text)"

    def _mark_transaction(self) -> Statements[None]:
        yield Statement(f"SAVEPOINT acta_test_{self._id}", [])

    def _is_in_marked_transaction(self) -> Statements[bool]:
        try:
            yield Statement(f"RELEASE SAVEPOINT acta_test_{self._id}", [])
        except Exception as error:
            if diagnose(error).sqlstate == _ABORTED_TRANSACTION:
                raise
            return False
        return True

    def _latest_entry(self) -> Entry | None:
        """Of this step under this claim."""
        identity = (self.job_id, self.fence, self.name)
        with self._ledger.locked() as journal:
            for entry in reversed(journal.entries):
                if (step := entry.step) and (step["id"], step["fence"], step["name"]) == identity:
                    return entry
        return None

    def _has_survived(self, entry: Entry) -> Statements[bool]:
        """Whether its transaction is open or has committed."""
        if entry.transaction:
            return bool((yield Statement(_HAS_SURVIVED, [entry.transaction], returns=True)) == "true")
        count = f"SELECT count(*) FROM {entry.table} WHERE message = ?"
        return bool((yield Statement(count, [entry.name], returns=True)))
