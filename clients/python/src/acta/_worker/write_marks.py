"""Asks the database of a Django connection whether its open transaction has written between two moments.

The questions go to the driver's own connection, so that Django neither logs nor counts them.
"""

from collections.abc import Callable
from contextlib import closing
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


def take_mark(connection: Any) -> Mark | None:
    """None if the database cannot tell: it is of another kind, or its connection or transaction is broken."""
    read = _READERS.get(connection.vendor)
    if read is None or connection.connection is None:
        return None
    try:
        return read(connection.connection)
    except connection.Database.Error:
        return None


def has_written(before: Mark, after: Mark) -> bool:
    return all(old != new for old, new in zip(before, after, strict=True))


def _read_postgres(driver: Any) -> Mark | None:
    # A query would take the transaction's snapshot, after which `SET TRANSACTION` is refused.
    if driver.info.transaction_status == _NOT_BEGUN:
        return (set(),)
    tables = _fetch(driver, _POSTGRES_CHANGES)
    is_counted = all(tracks_counts for *_, tracks_counts in tables)
    return (set(tables),) if is_counted else None


def _read_sqlite(driver: Any) -> Mark:
    return (driver.total_changes,)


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
