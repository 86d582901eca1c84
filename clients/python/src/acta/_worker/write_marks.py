"""Asks the database of a Django connection whether its open transaction has written between two moments.

The questions go to the driver's own connection, so that Django neither logs nor counts them.
"""

from collections.abc import Callable
from contextlib import closing
from itertools import count
from typing import Any

# Readings of the database's counters. A write changes every one of them.
Mark = tuple[object, ...]

# libpq's status of a connection whose transaction has not sent its first statement.
_NOT_BEGUN = 0

# The tables that the transaction has changed, each with its count of changed rows. A transaction id alone would not do:
# an earlier write or SELECT FOR UPDATE assigns one too. The locks spare a scan of all tables, and the test for an id
# spares a transaction that has only read even those. TRUNCATE and DDL change no rows, but replace the table's entry in
# `pg_class`.
_POSTGRES_CHANGES = """
SELECT relation, mode, changed_rows, current_setting('track_counts')::boolean
FROM pg_lock_status(),
     LATERAL (SELECT pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation)
                     + pg_stat_get_xact_tuples_deleted(relation)) counts (changed_rows)
WHERE txid_current_if_assigned() IS NOT NULL AND pid = pg_backend_pid() AND locktype = 'relation'
  AND CASE mode
      WHEN 'RowExclusiveLock' THEN changed_rows > 0 OR NOT current_setting('track_counts')::boolean
      WHEN 'AccessExclusiveLock' THEN NOT EXISTS (SELECT FROM pg_class WHERE oid = relation AND age(xmin) > 0)
      END
"""

_MYSQL_ROWS = ("Handler_write", "Handler_update", "Handler_delete")
_MYSQL_STATEMENTS = (
    "Com_insert",
    "Com_insert_select",
    "Com_replace",
    "Com_replace_select",
    "Com_update",
    "Com_update_multi",
    "Com_delete",
    "Com_delete_multi",
    "Com_load",
)


_explanation_numbers = count()


class Writes:
    """What a connection writes from now on. Its statements must pass through `execute`."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._mark = _take_mark(connection)
        self._has_queried = False
        # For the writes that change no counter.
        self._is_certain = False

    def execute(self, execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
        self._has_queried = True
        must_explain = self._connection.vendor == "sqlite" and not many and not self.exist()
        changes_schema = must_explain and _changes_sqlite_schema(self._connection, sql, params)
        result = execute(sql, params, many, context)
        # PostgreSQL's command tag. A call of `pg_notify` leaves no trace before the commit.
        if changes_schema or getattr(context["cursor"], "statusmessage", None) == "NOTIFY":
            self._is_certain = True
        return result

    def exist(self) -> bool:
        if self._is_certain:
            return True
        if self._mark is None or (mark := _take_mark(self._connection)) is None:
            return self._has_queried
        return all(old != new for old, new in zip(self._mark, mark, strict=True))


def _take_mark(connection: Any) -> Mark | None:
    """None if the database cannot tell: it is of another kind, or its connection or transaction is broken."""
    read = _READERS.get(connection.vendor)
    if read is None or connection.connection is None:
        return None
    try:
        return read(connection.connection)
    except connection.Database.Error:
        return None


def _read_postgres(driver: Any) -> Mark | None:
    # A query would take the transaction's snapshot, after which `SET TRANSACTION` is refused.
    if driver.info.transaction_status == _NOT_BEGUN:
        return (set(),)
    tables = _fetch(driver, _POSTGRES_CHANGES)
    is_counted = all(tracks_counts for *_, tracks_counts in tables)
    return (set(tables),) if is_counted else None


def _read_sqlite(driver: Any) -> Mark:
    return (driver.total_changes,)


def _changes_sqlite_schema(connection: Any, sql: str, params: Any) -> bool:
    """Whether the statement compiles to a program that sets the schema's version.

    Reading that version would take a snapshot, and a later write could then fail with "database is locked".
    """
    # The number avoids the driver's cache of statements. SQLite does not renew an EXPLAIN when the schema changes.
    explain = f"/* {next(_explanation_numbers)} */ EXPLAIN {sql}"
    try:
        with closing(connection.create_cursor()) as cursor:
            return any(opcode == "SetCookie" for _, opcode, *_ in cursor.execute(explain, params))
    except Exception:  # The statement itself will report what is wrong with it.
        return False


def _read_mysql(driver: Any) -> Mark:
    """MySQL also counts the rows of a read's temporary tables, and statements that match no row. So both must grow."""
    counts = dict(_fetch(driver, f"SHOW SESSION STATUS WHERE Variable_name IN {_MYSQL_ROWS + _MYSQL_STATEMENTS}"))
    return tuple([counts.get(name) for name in names] for names in (_MYSQL_ROWS, _MYSQL_STATEMENTS))


def _fetch(driver: Any, query: str) -> list[Any]:
    with closing(driver.cursor()) as cursor:
        cursor.execute(query)
        return list(cursor.fetchall())


_READERS: dict[str, Callable[[Any], Mark | None]] = {
    "postgresql": _read_postgres,
    "sqlite": _read_sqlite,
    "mysql": _read_mysql,
}
