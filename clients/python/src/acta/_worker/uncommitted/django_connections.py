"""Django's connections, also those of the thread that serves an async handler's queries."""

import importlib
import sys
import threading
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any, cast

from ..django_hooks import is_in_use
from . import questions
from .usage import Resource, Usage, test_blocks


class _Connection(Resource):
    """It is one of its connection's `execute_wrappers`."""

    advice = "put `transaction.atomic()` inside the step, or use `item.step_in(connection, ...)` inside `atomic()`"

    def __init__(self, wrapper: Any) -> None:
        super().__init__()
        self._wrapper = wrapper
        self._thread = threading.get_ident()
        self._at_begin: questions.Reading | None = None

    def __call__(self, execute: Callable[..., Any], *arguments: Any) -> Any:
        wrapper = self._wrapper
        if questions.is_idle(wrapper.vendor, wrapper.connection):
            self.is_shared = False
            if wrapper.vendor == "sqlite":
                self._at_begin = questions.read("sqlite", wrapper.connection)
        if self.is_open:
            self.note_use()
        return execute(*arguments)

    @property
    def is_open(self) -> bool:
        wrapper = self._wrapper
        if wrapper.connection is None or wrapper.vendor not in questions.VENDORS:
            return False
        in_test = self._test_depth()
        return len(wrapper.atomic_blocks) > in_test if in_test else wrapper.in_atomic_block or not wrapper.autocommit

    def read(self) -> questions.Reading | None:
        is_needed = self._judges_step_alone() or self._wrapper.vendor == "sqlite"
        return questions.try_read(self._wrapper.vendor, self._wrapper.connection) if is_needed else None

    def hold_back(self) -> int:
        return len(self._wrapper.run_on_commit)

    def has_writes(self, step: Usage) -> bool:
        vendor, connection = self._wrapper.vendor, self._wrapper.connection
        if not self.is_open or self._thread != threading.get_ident():
            return False
        if self.hold_back() > step.held_back.get(self, self.hold_back()):  # Such as a task to enqueue.
            return True
        if questions.is_idle(vendor, connection):
            return False
        with self._wrapper.wrap_database_errors:
            if vendor == "postgresql" and not self._judges_step_alone():
                return questions.postgres_has_writes(connection)
            earlier = (not self._judges_step_alone() and self._at_begin) or step.used.get(self)
            return bool(earlier) and questions.has_written_since(cast(questions.Reading, earlier), vendor, connection)

    def has_writes_async(self, step: Usage) -> Awaitable[bool] | None:
        if self._thread == threading.get_ident():
            return None
        return cast(Awaitable[bool], importlib.import_module("asgiref.sync").sync_to_async(self.has_writes)(step))

    def _judges_step_alone(self) -> bool:
        return self.is_shared or self._test_depth() > 0 or self._wrapper.vendor == "mysql"

    def _test_depth(self) -> int:
        of_test_case = sum(block._from_testcase for block in self._wrapper.atomic_blocks)
        return max(of_test_case, (test_blocks.get() or {}).get(id(self), 0))


def listen() -> None:
    if _is_supported():
        _listen()


def note_open() -> None:
    """Count this thread's transactions as the branch's, even those that have sent no statement."""
    for wrapper in _of_thread():
        if (connection := _watch(wrapper)).is_open:
            connection.note_owner()


def open_blocks() -> dict[int, int]:
    return {id(_watch(wrapper)): len(wrapper.atomic_blocks) for wrapper in _of_thread()}


@cache
def _listen() -> None:
    importlib.import_module("django.db.backends.signals").connection_created.connect(_watch)


def _watch(connection: Any, **_: Any) -> _Connection:
    if not (watched := next((each for each in connection.execute_wrappers if isinstance(each, _Connection)), None)):
        # The application's `execute_wrapper` block removes the last one.
        connection.execute_wrappers.insert(0, watched := _Connection(connection))
    return watched


def _of_thread() -> list[Any]:
    return sys.modules["django.db"].connections.all(initialized_only=True) if _is_supported() else []


def _is_supported() -> bool:
    return is_in_use() and sys.modules["django"].VERSION >= (4, 1)  # Older Django cannot list the open connections.
