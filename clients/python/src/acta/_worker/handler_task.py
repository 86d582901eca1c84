"""Lets a wait in another task end an async handler's run."""

import asyncio

from .._errors import Suspend


class HandlerTask:
    """Create it in the task that calls the handler."""

    def __init__(self) -> None:
        self._task = asyncio.current_task()
        self._interruption: Suspend | None = None

    @property
    def is_current(self) -> bool:
        return asyncio._get_running_loop() is not None and asyncio.current_task() is self._task

    def interrupt(self, suspension: Suspend) -> None:
        if self._task is None:
            return
        self._interruption = suspension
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
