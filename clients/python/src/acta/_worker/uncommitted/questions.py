"""Asks a database about the writes of a connection's open transaction.

The questions go to the driver's own connection, so that the application's framework neither logs nor counts them.
"""

from contextlib import closing
from typing import Any

VENDORS = ("postgresql", "sqlite", "mysql")

# A database's counters. A write changes every one of them.
Reading = tuple[object, ...]

_LIBPQ_IDLE = 0

_POSTGRES_HAS_ID = "SELECT pg_current_xact_id_if_assigned() IS NOT NULL"
# SELECT FOR UPDATE and LOCK TABLE assign an id too, and so does a write that a savepoint has undone. A write that
# stands holds a lock on a table whose rows it has changed, or whose entry in `pg_class` it has replaced, like TRUNCATE.
_POSTGRES_WRITE_LOCKS = """
FROM pg_lock_status() l LEFT JOIN pg_class c ON c.oid = l.relation,
     LATERAL (SELECT pg_stat_get_xact_tuples_inserted(l.relation) + pg_stat_get_xact_tuples_updated(l.relation)
                     + pg_stat_get_xact_tuples_deleted(l.relation)) counts (changed_rows)
WHERE l.pid = pg_backend_pid() AND l.locktype IN ('relation', 'object')
  AND l.mode NOT IN ('AccessShareLock', 'RowShareLock') AND c.relkind IS DISTINCT FROM 'S'
  AND (c.oid IS NULL OR age(c.xmin) <= 0
       OR l.mode = 'RowExclusiveLock' AND (changed_rows > 0 OR NOT CAST(current_setting('track_counts') AS boolean)))
"""
_POSTGRES_CHANGED_ROWS = f"SELECT count(*), sum(changed_rows) {_POSTGRES_WRITE_LOCKS}"

# INNODB_TRX would tell directly, but it needs the PROCESS privilege, and is a cache that frequent readers keep stale.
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
_MYSQL_ENDS = ("Com_commit", "Com_rollback")
_MYSQL_COUNTERS = f"SHOW SESSION STATUS WHERE Variable_name IN {_MYSQL_ROWS + _MYSQL_STATEMENTS + _MYSQL_ENDS}"


def postgres_has_writes(connection: Any) -> bool:
    if not _fetch(connection, _POSTGRES_HAS_ID)[0][0]:
        return False
    try:
        return bool(_fetch(connection, f"SELECT count(*) {_POSTGRES_WRITE_LOCKS}")[0][0])
    except Exception:  # The role may not read the locks, so the id has to do.
        return True


def read(vendor: str, connection: Any) -> Reading:
    if vendor == "sqlite":
        return (_unwrapped(connection).total_changes,)
    if vendor == "postgresql":
        return (_fetch(connection, _POSTGRES_CHANGED_ROWS)[0],)
    counts = dict(_fetch(connection, _MYSQL_COUNTERS))
    return tuple([counts.get(name) for name in names] for names in (_MYSQL_ROWS, _MYSQL_STATEMENTS, _MYSQL_ENDS))


def try_read(vendor: str, connection: Any) -> Reading | None:
    """Before the application's own statement, which reports a broken connection better."""
    try:
        return read(vendor, connection)
    except Exception:
        return None


def has_written_since(earlier: Reading, vendor: str, connection: Any) -> bool:
    """Whether the transaction of a connection that is not idle has changed rows since that reading."""
    if vendor == "mysql" and _fetch(connection, "SELECT @@autocommit")[0][0]:
        return False
    changes = [old != new for old, new in zip(earlier, read(vendor, connection), strict=True)]
    # MySQL also counts the rows of a read's temporary tables, and statements that match no row. So both must grow.
    return changes == [True, True, False] if vendor == "mysql" else changes[0]


def is_idle(vendor: str, connection: Any) -> bool:
    """Whether the server's last answer showed no transaction.

    A question would begin one, and so keep the handler from choosing its isolation level.
    """
    driver = _unwrapped(connection)
    if vendor == "sqlite":
        return not driver.in_transaction
    if vendor != "postgresql":
        return False
    if hasattr(driver, "is_in_transaction"):  # asyncpg
        return not driver.is_in_transaction()
    if hasattr(driver, "_in_transaction"):  # pg8000
        return not driver._in_transaction
    return getattr(getattr(driver, "info", None), "transaction_status", None) == _LIBPQ_IDLE


def _unwrapped(connection: Any) -> Any:
    """SQLAlchemy wraps the connections of async drivers."""
    return getattr(connection, "driver_connection", connection)


def _fetch(connection: Any, query: str) -> list[tuple[Any, ...]]:
    with closing(connection.cursor()) as cursor:
        cursor.execute(query)
        return [tuple(row) for row in cursor.fetchall()]
