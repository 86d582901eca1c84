"""Notices a saved step whose writes a Django transaction has rolled back. Another run would skip them."""

import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import Any, TypeVar

from .._errors import UnsavableResult
from .django_hooks import is_in_use
from .write_marks import has_written, take_mark

T = TypeVar("T")


class _StepInTransaction:
    def __init__(self, name: str, connection: Any) -> None:
        self.name = name
        self.connection = connection
        self.has_queried = False
        self.is_committed = False
        self._mark = take_mark(connection)
        self._commit_callbacks = len(connection.run_on_commit)

    def has_written(self) -> bool:
        """Call it at the end of the step. Work that it has left for the commit, such as an enqueue, is a write too."""
        if len(self.connection.run_on_commit) > self._commit_callbacks:
            return True
        if self._mark is None or (mark := take_mark(self.connection)) is None:
            return self.has_queried
        return has_written(self._mark, mark)

    def note_query(self, execute: Callable[..., Any], *arguments: Any) -> Any:
        self.has_queried = True
        return execute(*arguments)

    def note_commit(self) -> None:
        self.is_committed = True

    @property
    def is_rolled_back(self) -> bool:
        """Django drops the commit callbacks of a transaction or a savepoint that it rolls back."""
        is_open = any(entry[1] == self.note_commit for entry in self.connection.run_on_commit)
        return not (is_open or self.is_committed)


class Rollbacks:
    def __init__(self) -> None:
        self._steps: list[_StepInTransaction] = []

    def run_step(self, name: str, work: Callable[[], T]) -> T:
        """Call a step's function, and follow the open transactions in which it has written."""
        steps = [_StepInTransaction(name, connection) for connection in _in_transaction()]
        # `closing` keeps an exception from the wrappers: `contextlib` would assign to its traceback, which a frozen
        # dataclass refuses.
        with closing(ExitStack()) as wrappers:
            for step in steps:
                wrappers.enter_context(step.connection.execute_wrapper(step.note_query))
            result = work()
        for step in steps:
            if step.has_written():
                step.connection.on_commit(step.note_commit)
                self._steps.append(step)
        return result

    def find(self) -> UnsavableResult | None:
        for step in self._steps:
            if step.is_rolled_back:
                return UnsavableResult(
                    f"the step {step.name!r} wrote in a transaction that was then rolled back, and another "
                    "run would skip it; put `transaction.atomic()` inside the step, and not around steps or waits"
                )
        return None


def _in_transaction() -> list[Any]:
    if not is_in_use() or sys.modules["django"].VERSION < (4, 1):  # Older Django cannot list the open connections.
        return []
    return [each for each in sys.modules["django.db"].connections.all(initialized_only=True) if each.in_atomic_block]
