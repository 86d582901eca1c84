"""A savepoint in an application's transaction. The driver's or framework's own is used, so that its state stays right.

The methods are coroutines for every connection. On a blocking one they never suspend.
"""

import importlib
import inspect
import sys
from abc import ABC, abstractmethod
from contextlib import suppress
from typing import Any

from .connection import Driver, diagnose
from .staging import Statement

_NO_ACTIVE_TRANSACTION = "25P01"
_NO_SUCH_SAVEPOINT = "3B001"
# libpq's statuses of a connection that is idle, and of one that is closed.
_WITHOUT_TRANSACTION = (0, 4)
_IN_TRANSACTION = 2


class NoTransaction(Exception):
    """The connection commits each statement by itself."""


class TransactionEnded(Exception):
    """The savepoint is gone although its connection works, so later writes were made outside it."""


class Savepoint(ABC):
    # The connection or session, which is the same object however the application has referred to it.
    owner: Any

    async def open(self) -> None:
        """Raises NoTransaction."""
        try:
            await self._open()
        except Exception as error:
            if diagnose(error).sqlstate == _NO_ACTIVE_TRANSACTION:
                raise NoTransaction from error
            raise

    @abstractmethod
    async def _open(self) -> None: ...

    async def flush(self) -> None:  # noqa: B027
        """Send the writes that the framework holds back."""

    @abstractmethod
    async def release(self) -> None: ...

    async def undo(self) -> None:
        """Roll back to it, if it is open. Raises TransactionEnded."""
        try:
            await self._undo()
        except Exception as error:
            if diagnose(error).sqlstate in (_NO_ACTIVE_TRANSACTION, _NO_SUCH_SAVEPOINT):
                raise TransactionEnded from error
            raise

    @abstractmethod
    async def _undo(self) -> None: ...

    def is_transaction_open(self) -> bool:
        """Whether its transaction may still commit. It sends no statement."""
        return _is_in_transaction(self.owner)

    def is_closed(self) -> bool:
        return _is_closed(self.owner)

    def has_survived(self) -> bool:
        """After `undo`: whether its connection still works."""
        return not self.is_closed()


def savepoint_on(driver: Driver, depth: int) -> Savepoint:
    """`depth` is the number of savepoints around it."""
    if driver.package == "sqlalchemy":
        return _SqlAlchemySavepoint(driver.connection)
    if driver.package == "psycopg":
        return _PsycopgSavepoint(driver)
    if driver.package == "asyncpg":
        return _AsyncpgSavepoint(driver, driver.connection, depth)
    if driver.package != "django":
        return _SqlSavepoint(driver, driver.connection, depth)
    with driver.connection.cursor() as cursor:  # `django.db.connection` stands for another one in each thread.
        wrapper = cursor.db
    connections = importlib.import_module("django.db").connections
    # `atomic` finds a connection by its alias, and so cannot serve one that the application has created itself.
    is_registered = wrapper.alias in connections and connections[wrapper.alias] is wrapper
    return _DjangoSavepoint(wrapper) if is_registered else _SqlSavepoint(driver, wrapper.connection, depth)


class _SqlSavepoint(Savepoint):
    """For a driver without nested transactions."""

    def __init__(self, driver: Driver, connection: Any, depth: int) -> None:
        self.owner = connection
        self._driver = driver
        self._name = f"acta_step_{depth}"
        self._is_open = False

    async def _open(self) -> None:
        await self._execute("SAVEPOINT")
        self._is_open = True

    async def release(self) -> None:
        self._is_open = False
        await self._execute("RELEASE SAVEPOINT")

    async def _undo(self) -> None:
        if not self._is_open or _is_closed(self.owner):
            return
        if not self.is_transaction_open():  # The statement would begin a new one and abort it.
            raise TransactionEnded
        await self._execute("ROLLBACK TO SAVEPOINT")
        await self.release()

    async def _execute(self, command: str) -> None:
        await self._driver.answer(Statement(f"{command} {self._name}", []))


class _PsycopgSavepoint(Savepoint):
    def __init__(self, driver: Driver) -> None:
        self.owner = driver.connection
        self._driver = driver
        self._block: Any = None

    async def _open(self) -> None:
        if self.owner.autocommit and not self.owner.closed and not self.is_transaction_open():
            raise NoTransaction
        # The block would begin a transaction and commit it. In a failed transaction, psycopg would never end the block.
        if self.owner.info.transaction_status != _IN_TRANSACTION:
            await self._driver.answer(Statement("SELECT 1", []))
        block = self.owner.transaction()
        await _result(block.__aenter__() if self._driver.is_async else block.__enter__())
        self._block = block

    async def release(self) -> None:
        await self._leave(None)

    async def _undo(self) -> None:
        if self._block is None:
            return
        await self._leave(sys.modules["psycopg"].Rollback())
        # psycopg only logs the error of a failed rollback.
        if not self.owner.closed and self.owner.info.transaction_status != _IN_TRANSACTION:
            raise TransactionEnded

    async def _leave(self, error: Exception | None) -> None:
        block, self._block, ending = self._block, None, (error and type(error), error, None)
        try:
            await _result(block.__aexit__(*ending) if self._driver.is_async else block.__exit__(*ending))
        except sys.modules["psycopg.transaction"].OutOfOrderTransactionNesting:
            # The application's block has ended first. psycopg has refused that, and left the transaction open.
            with suppress(Exception):
                await _result(self.owner.rollback())
            raise


class _AsyncpgSavepoint(_SqlSavepoint):
    _nested: Any = None

    async def _open(self) -> None:
        if not self.is_transaction_open() and not self.is_closed():  # It would begin a transaction, and commit it.
            raise NoTransaction
        nested = self.owner.transaction()
        try:
            await nested.start()
        except sys.modules["asyncpg"].InterfaceError:  # It cannot nest in a transaction that SQL has begun.
            return await super()._open()
        self._nested = nested

    async def release(self) -> None:
        nested, self._nested = self._nested, None
        await (nested.commit() if nested else super().release())

    async def _undo(self) -> None:
        nested, self._nested = self._nested, None
        await (nested.rollback() if nested else super()._undo())


class _SqlAlchemySavepoint(Savepoint):
    def __init__(self, given: Any) -> None:
        self._given = given() if callable(given) else given  # It may be a scoped session.
        self.owner = getattr(self._given, "sync_session", None) or getattr(self._given, "sync_connection", self._given)
        self._is_session = hasattr(self.owner, "flush")
        self._nested: Any = None
        self._connection: Any = None

    async def _open(self) -> None:
        self._nested = await _result(self._given.begin_nested())
        # A session sends the SAVEPOINT only when it needs a connection.
        connection = await _result(self._given.connection()) if self._is_session else self._given
        self._connection = getattr(connection, "sync_connection", connection)
        self._transaction = self.owner.get_transaction()

    async def flush(self) -> None:
        if self._is_session:
            await _result(self._given.flush())

    async def release(self) -> None:
        await _result(self._nested.commit())
        self._nested = None

    async def _undo(self) -> None:
        if self._nested is None:
            return
        if not self.owner.in_nested_transaction():
            raise TransactionEnded
        await _result(self._nested.rollback())

    def is_transaction_open(self) -> bool:
        return self.owner.get_transaction() is self._transaction

    def is_closed(self) -> bool:
        """SQLAlchemy replaces a lost connection, and says so in its error."""
        return True

    def has_survived(self) -> bool:
        return self._connection is not None and not (self._connection.invalidated or self._connection.closed)


class _DjangoSavepoint(Savepoint):
    def __init__(self, wrapper: Any) -> None:
        self.owner = wrapper
        self._driver = wrapper.connection
        self._block: Any = None

    async def _open(self) -> None:
        if self.owner.get_autocommit():  # `atomic` would begin a transaction, and commit it.
            raise NoTransaction
        block = importlib.import_module("django.db.transaction").atomic(using=self.owner.alias)
        block.__enter__()
        self._block = block

    async def release(self) -> None:
        block, self._block = self._block, None
        block.__exit__(None, None, None)

    async def _undo(self) -> None:
        if self._block is not None:
            self.owner.set_rollback(True)
            await self.release()
            # Django hides the error of a failed rollback to a savepoint, and sets this flag instead.
            if self.owner.needs_rollback and not _is_closed(self.owner.connection):
                raise TransactionEnded

    def is_transaction_open(self) -> bool:
        return self.owner.connection is not None and _is_in_transaction(self.owner.connection)

    def is_closed(self) -> bool:
        """Django closes a connection on which it cannot roll back, and may open another."""
        return self.owner.connection is not self._driver or _is_closed(self._driver)


def _is_closed(connection: Any) -> bool:
    with suppress(Exception):  # The connection may be back in asyncpg's pool.
        return bool(
            connection.is_closed() if hasattr(connection, "is_closed") else getattr(connection, "closed", False)
        )
    return True


def _is_in_transaction(connection: Any) -> bool:
    """True for a driver that cannot tell."""
    with suppress(Exception):  # The connection may be closed, or back in its pool.
        if hasattr(connection, "is_in_transaction"):  # asyncpg
            return bool(connection.is_in_transaction())
        if status := getattr(connection, "info", None):
            return getattr(status, "transaction_status", None) not in _WITHOUT_TRANSACTION
        return bool(getattr(connection, "in_transaction", True))
    return False


async def _result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value
