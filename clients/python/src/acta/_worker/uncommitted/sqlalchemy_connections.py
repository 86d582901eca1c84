"""SQLAlchemy's connections and sessions, if the application has imported it."""

from __future__ import annotations

import sys
import threading
from collections.abc import Awaitable
from typing import Any, cast
from weakref import WeakKeyDictionary, ref

from ..._runtime.threads import current_runner
from . import questions
from .usage import Resource, Usage, test_blocks

_ADVICE = "begin and commit the transaction inside the step, or use `item.step_in(session, ...)` inside it"

# The latest transaction of each connection.
_transactions: WeakKeyDictionary[Any, _Transaction] = WeakKeyDictionary()
# By the outermost transaction of a session.
_sessions: WeakKeyDictionary[Any, _Session] = WeakKeyDictionary()
# The parts of SQLAlchemy that have their listeners.
_heard: set[str] = set()
_lock = threading.Lock()


class _Transaction(Resource):
    """Of a connection. Create it before its first statement."""

    advice = _ADVICE

    def __init__(self, connection: Any, test: object) -> None:
        """`test` is the `test_blocks` under which it has begun."""
        super().__init__()
        self._connection = ref(connection)
        self._vendor = connection.dialect.name.replace("mariadb", "mysql")
        self._is_async = connection.dialect.is_async
        self._test = test
        self._at_begin = questions.read("sqlite", self._driver) if self._vendor == "sqlite" else None
        # A question would discard the rest of a result that MySQL is still sending.
        self.is_streaming = False

    @property
    def is_open(self) -> bool:
        connection = self._connection()
        if connection is None or _transactions.get(connection) is not self:
            return False
        if not connection.in_transaction() or connection.invalidated:
            return False
        is_of_test = test_blocks.get() is not None and self._test is not test_blocks.get()
        return self._vendor in questions.VENDORS and not is_of_test and self._driver is not None

    def read(self) -> questions.Reading | None:
        return questions.try_read(self._vendor, self._driver) if self._judges_step_alone and self.is_open else None

    def has_writes(self, step: Usage) -> bool:
        # A blocking step cannot ask an async connection, except under `run_sync`.
        if self._is_async and not sys.modules["sqlalchemy.util.concurrency"].in_greenlet():
            return False
        if not self._is_askable(step) or (self.is_shared and _may_have_flushed_others(step)):
            return False
        if questions.is_idle(self._vendor, self._driver):
            return False
        if self._vendor == "postgresql" and not self.is_shared:
            return questions.postgres_has_writes(self._driver)
        earlier = cast(questions.Reading | None, step.used.get(self) if self._judges_step_alone else self._at_begin)
        return earlier is not None and questions.has_written_since(earlier, self._vendor, self._driver)

    def has_writes_async(self, step: Usage) -> Awaitable[bool] | None:
        if not self._is_async:
            return None
        return cast(Awaitable[bool], sys.modules["sqlalchemy.util"].greenlet_spawn(self.has_writes, step))

    def _is_askable(self, step: Usage) -> bool:
        """Parallel branches must not share a connection, so only its own user asks."""
        is_own = self in step.used or self.user == ref(current_runner())
        return is_own and self.is_open and not self.is_streaming

    @property
    def _judges_step_alone(self) -> bool:
        return self.is_shared or self._vendor == "mysql"

    @property
    def _driver(self) -> Any:
        return cast(Any, self._connection()).connection.dbapi_connection


class _Session(Resource):
    """Changes that a session has not flushed would be lost too, and the database has not heard of them."""

    advice = _ADVICE

    def __init__(self, transaction: Any) -> None:
        super().__init__()
        self._transaction = ref(transaction)

    @property
    def is_open(self) -> bool:
        transaction = self._transaction()
        return transaction is not None and transaction.session.get_transaction() is transaction

    def hold_back(self) -> int:
        session = cast(Any, self._transaction()).session
        return len(session.new) + len(session.deleted) + sum(map(session.is_modified, session.dirty))

    def has_writes(self, step: Usage) -> bool:
        return self.is_open and self.hold_back() > (step.held_back.get(self, 0) if self.is_shared else 0)


def _may_have_flushed_others(step: Usage) -> bool:
    """A step that only reads still flushes what its session was holding back."""
    return any(count for resource, count in step.held_back.items() if isinstance(resource, _Session))


def listen() -> None:
    """The listeners stay, because changing them is unsafe while others use an engine."""
    # Both attributes are set at the end of an import, which another thread may be running.
    sqlalchemy: Any = sys.modules.get("sqlalchemy")
    if "orm" in _heard or not isinstance(version := getattr(sqlalchemy, "__version__", None), str):
        return
    if version.startswith(("0.", "1.")):  # A statement or a session could commit by itself then.
        return
    with _lock:
        if "core" not in _heard:
            sqlalchemy.event.listen(sqlalchemy.Engine, "before_cursor_execute", _note_statement)
            for event in ("begin", "begin_twophase"):
                sqlalchemy.event.listen(sqlalchemy.Engine, event, _note_begin)
            _heard.add("core")
        if "orm" not in _heard and hasattr(sqlalchemy, "orm"):
            for event in ("after_transaction_create", "after_attach"):
                sqlalchemy.event.listen(sqlalchemy.orm.Session, event, _note_session)
            sqlalchemy.event.listen(sqlalchemy.orm.Session, "do_orm_execute", lambda use: _note_session(use.session))
            _heard.add("orm")


def _note_begin(connection: Any, *_: Any) -> None:
    """A transaction may write without a statement that SQLAlchemy sees, as with COPY on the driver's cursor."""
    _transactions[connection] = resource = _Transaction(connection, test_blocks.get())
    resource.note_owner()


def _note_statement(connection: Any, cursor: Any, sql: Any, parameters: Any, context: Any, many: Any) -> None:
    if connection.get_transaction() is None:
        return
    if connection not in _transactions:  # It has begun before `listen`.
        _transactions[connection] = _Transaction(connection, None)
    resource = _transactions[connection]
    resource.note_use()
    is_streamed = context is not None and context.execution_options.get("stream_results", False)
    resource.is_streaming = is_streamed and connection.dialect.name in ("mysql", "mariadb")


def _note_session(session: Any, *_: Any) -> None:
    if (transaction := session.get_transaction()) is None:
        return
    if transaction not in _sessions:
        _sessions[transaction] = _Session(transaction)
    _sessions[transaction].note_use()
