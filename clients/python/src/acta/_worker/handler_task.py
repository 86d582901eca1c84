"""Lets a wait in another task end an async handler's run."""

import asyncio
import logging
from collections.abc import Sequence
from contextvars import ContextVar
from typing import Any

from .._model.errors import Suspend, ungroup

# The tasks that a handler starts inherit it.
_run: ContextVar[object] = ContextVar("acta.run")


class HandlerTask:
    """Create it in the task that calls the handler."""

    def __init__(self, attempts: Sequence[Any]) -> None:
        """The type `Attempt` is not named, because its module imports this one."""
        self._task = asyncio.current_task()
        self._attempts = attempts
        self._interruption: BaseException | None = None
        # The run's tasks when a wait first raised in one of them, each with the future that it was awaiting.
        self.at_suspension: dict[asyncio.Task[Any], asyncio.Future[Any] | None] = {}
        self._run = object()
        _run.set(self._run)
        for attempt in attempts:
            attempt.calls.handler = self
            attempt.history.note_owner()

    @property
    def is_current(self) -> bool:
        return asyncio._get_running_loop() is not None and asyncio.current_task() is self._task

    @property
    def has_running_steps(self) -> bool:
        return any(attempt.calls.has_running_steps for attempt in self._attempts)

    @property
    def has_missed_suspension(self) -> bool:
        """Whether waits have ended the run of every job, and no task that is left has been resumed since the first.

        No task can then be cleaning up after the suspension.
        """
        if not self.at_suspension or not all(attempt.is_halted_or_settled for attempt in self._attempts):
            return False
        return all(task.done() or (future and not future.done()) for task, future in self.at_suspension.items())

    def note_suspension(self) -> None:
        """Call it in the task in which a wait is about to raise."""
        handler, current = self._task, asyncio.current_task()
        if self.at_suspension or self.is_current or not handler or handler.get_loop() is not asyncio.get_running_loop():
            return
        for task in asyncio.all_tasks():
            future = awaited_by(task)
            # Before Python 3.12, only the callback that wakes a task shows its context.
            callbacks = getattr(future, "_callbacks", None) or ()
            if task in (handler, current) or any(context.get(_run) is self._run for _, context in callbacks):
                self.at_suspension[task] = future

    def detach(self) -> None:
        for attempt in self._attempts:
            attempt.calls.handler = None
        self.at_suspension = {}

    def interrupt(self, reason: BaseException) -> None:
        if self._task is None:
            return
        self.detach()
        self._interruption = reason
        if self._task.get_loop() is asyncio.get_running_loop():
            self._task.cancel(str(reason))
        else:
            self._task.get_loop().call_soon_threadsafe(self._task.cancel, str(reason))

    def raise_if_interrupted(self) -> None:
        """After a cancellation: raise what the wait would have, so that middleware sees an ordinary wait."""
        if self._interruption is None:
            return
        if uncancel := getattr(self._task, "uncancel", None):  # Python 3.10 does not count cancellations.
            uncancel()
        try:
            raise self._interruption from None
        finally:
            self._interruption = None  # Its traceback holds this frame.


def awaited_by(task: asyncio.Task[Any]) -> asyncio.Future[Any] | None:
    """None for a task that is ready to run. asyncio has no public way to tell."""
    return getattr(task, "_fut_waiter", None)


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """asyncio reports an exception that was never retrieved, but nothing is lost with a recorded suspension.

    It may end up in any task or future of the application's, so the worker cannot retrieve it there.
    """
    error = record.exc_info[1] if record.exc_info else None
    cause = ungroup(error) if error else None
    return not (isinstance(cause, Suspend) and cause.is_recorded)


logging.getLogger("asyncio").addFilter(_is_worth_logging)
