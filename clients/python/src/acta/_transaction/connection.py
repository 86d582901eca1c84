"""Runs statements on an application's own connection. It imports no driver that the application has not imported."""

import inspect
import itertools
import os
import re
import sys
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Any, NamedTuple, TypeVar, cast

from .._model.errors import make_queue_full
from .staging import Dialect, Staging, Statement, Statements, Written

T = TypeVar("T")

_DIALECTS: dict[str, Dialect] = {
    "postgresql": "postgresql",
    "psycopg": "postgresql",
    "psycopg2": "postgresql",
    "asyncpg": "postgresql",
    "mysql": "mysql",
    "mariadb": "mysql",
    "pymysql": "mysql",
    "MySQLdb": "mysql",
    "sqlite": "sqlite",
    "sqlite3": "sqlite",
}
_QUEUE_FULL = "ACTA8"


async def stage(connection: Any, staging: Staging, queue: str, jobs: list[dict[str, Any]], is_async: bool) -> Written:
    """Without `is_async`, it never suspends."""
    driver = Driver(connection)
    if driver.is_async and not is_async:
        raise TypeError(f"{type(connection).__name__} is async; use AsyncClient, or a task's enqueue_in_async")
    if is_async and not driver.is_async:
        raise TypeError(f"{type(connection).__name__} would block the event loop; use Client, or a task's enqueue_in")
    try:
        return await driver.run(staging.statements(driver.dialect, queue, jobs, driver.alias))
    except Exception as error:
        if staging.is_missing_table(error):
            raise staging.missing_table(driver.dialect) from error
        if diagnose(error).sqlstate == _QUEUE_FULL:
            make_queue_full(error, str(error))
        raise


class Diagnosis(NamedTuple):
    sqlstate: str | None
    message: str


def diagnose(error: BaseException) -> Diagnosis:
    """What PostgreSQL has said. SQLAlchemy and Django raise their own error from the driver's."""
    for raised in (error.__cause__, error):
        if sqlstate := getattr(raised, "sqlstate", None) or getattr(raised, "pgcode", None):
            return Diagnosis(str(sqlstate), str(raised).partition("\n")[0])
        fields = next(iter(getattr(raised, "args", ())), None)
        if isinstance(fields, dict) and type(raised).__module__.startswith("pg8000"):
            return Diagnosis(fields.get("C"), fields.get("M", ""))
    return Diagnosis(None, "")


class Driver:
    def __init__(self, connection: Any) -> None:
        packages = [kind.__module__.partition(".")[0] for kind in _classes_of(connection)]
        self.package = next((name for name in packages if name in ("sqlalchemy", "django", *_DIALECTS)), None)
        if self.package in _DIALECTS and not hasattr(connection, "cursor"):
            connection = getattr(connection, "connection", None)  # It is a cursor, or else a pool.
        if not hasattr(connection, "execute" if self.package == "sqlalchemy" else "cursor") or not self.package:
            raise TypeError(
                "pass the connection or session that has your transaction, not an engine or a pool; "
                "psycopg, asyncpg, SQLAlchemy, Django, sqlite3, PyMySQL and mysqlclient are supported"
            )
        self.connection = connection
        # A connection from asyncpg's pool wraps its methods in plain functions.
        self.is_async = self.package == "asyncpg" or inspect.iscoroutinefunction(getattr(connection, "execute", None))
        if self.package == "sqlalchemy":
            self.database = (connection if hasattr(connection, "dialect") else _bind_of(connection)).dialect.name
        else:
            self.database = connection.vendor if self.package == "django" else self.package

    @property
    def alias(self) -> str | None:
        """Its entry in Django's `DATABASES`."""
        return str(self.connection.alias) if self.package == "django" else None

    @property
    def is_postgres(self) -> bool:
        return _DIALECTS.get(self.database) == "postgresql"

    @property
    def dialect(self) -> Dialect:
        if self.database not in _DIALECTS:
            raise TypeError(f"{self.database} can hold no outbox; use PostgreSQL, MySQL, MariaDB or SQLite")
        return _DIALECTS[self.database]

    async def run(self, statements: Statements[T]) -> T:
        """Answer each statement with its value or its error. On a blocking connection this never suspends."""
        with closing(statements):
            try:
                statement = next(statements)
                while True:
                    try:
                        reply = await self.answer(statement)
                    except Exception as error:
                        statement = statements.throw(error)
                    else:
                        statement = statements.send(reply)
            except StopIteration as end:
                return cast(T, end.value)

    async def answer(self, statement: Statement) -> Any:
        if self.package == "sqlalchemy":
            result = self.connection.execute(*_for_sqlalchemy(statement))
            result = await result if self.is_async else result
            if statement.returns_rows:  # SQLAlchemy takes a pragma without rows for a statement that returns none.
                return result.all() if result.returns_rows else []
            return result.scalar() if statement.returns else None
        if self.package == "asyncpg":
            return await self.connection.fetchval(_numbered(statement, "${}".format), *statement.parameters)
        if self.is_async:
            async with self._cursor() as cursor:
                await cursor.execute(self._sql_for(cursor, statement), statement.parameters)
                return _only_value(await cursor.fetchone()) if statement.returns else None
        with closing(self._cursor()) as cursor:
            cursor.execute(self._sql_for(cursor, statement), statement.parameters)
            if statement.returns_rows:
                return _plain_rows(cursor)
            return _only_value(cursor.fetchone()) if statement.returns else None

    def _cursor(self) -> Any:
        if self.package == "psycopg":  # The connection's row factory may build the application's own class.
            return self.connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)
        return self.connection.cursor()

    def _sql_for(self, cursor: Any, statement: Statement) -> str:
        if any(kind.__name__ in ("RawCursor", "AsyncRawCursor") for kind in _classes_of(cursor)):
            return _numbered(statement, "${}".format)
        return statement.sql if self.package == "sqlite3" else statement.sql.replace("?", "%s")


def _classes_of(value: object) -> tuple[type, ...]:
    """An instrumentation's proxy has a type of its own, and gives the driver's as its `__class__`."""
    return (*type(value).__mro__, *value.__class__.__mro__)


def _bind_of(session: Any) -> Any:
    try:
        return session.get_bind()
    except sys.modules["sqlalchemy.exc"].UnboundExecutionError:
        raise TypeError(
            "this session has no single database; pass the connection that has your transaction, "
            'as in session.connection(bind_arguments={"mapper": Order})'
        ) from None


def _numbered(statement: Statement, placeholder: Callable[[int], str]) -> str:
    numbers = itertools.count(1)
    return re.sub(r"\?", lambda _: placeholder(next(numbers)), statement.sql)


def _for_sqlalchemy(statement: Statement) -> tuple[Any, dict[str, str | None]]:
    clause = sys.modules["sqlalchemy"].text(_numbered(statement, ":p{}".format))
    return clause, {f"p{number}": value for number, value in enumerate(statement.parameters, 1)}


def _plain_rows(cursor: Any) -> list[list[Any]]:
    """The application chooses how its sqlite3 connection returns rows and text."""
    cursor.row_factory = None
    return [[os.fsdecode(cell) if isinstance(cell, bytes) else cell for cell in row] for row in cursor.fetchall()]


def _only_value(row: Any) -> Any:
    """The application chooses how its connection returns rows."""
    if isinstance(row, str):
        return row
    return next(iter(row.values() if isinstance(row, Mapping) else row))
