"""Lets a wait in another task end an async handler's run."""

import asyncio
from collections.abc import Callable

from .._errors import Suspend


class HandlerTask:
    """Create it in the task that calls the handler."""

    def __init__(self, has_running_steps: Callable[[], bool]) -> None:
        self._task = asyncio.current_task()
        self._has_running_steps = has_running_steps
        # Whether a wait has raised in this task, so that the handler knows of the run's end.
        self._is_unwinding = False
        self._interruption: Suspend | None = None

    @property
    def can_be_interrupted(self) -> bool:
        """A step that was cancelled would run again."""
        return not (self._is_unwinding or self._has_running_steps())

    def note_suspension(self) -> None:
        """Call it in the task or thread in which a wait raises."""
        if asyncio._get_running_loop() and asyncio.current_task() is self._task:
            self._is_unwinding = True

    def interrupt(self, suspension: Suspend) -> None:
        if self._is_unwinding or self._task is None:
            return
        self._is_unwinding, self._interruption = True, suspension
        if self._task.get_loop() is asyncio.get_running_loop():
            self._task.cancel(str(suspension))
        else:
            self._task.get_loop().call_soon_threadsafe(self._task.cancel, str(suspension))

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
