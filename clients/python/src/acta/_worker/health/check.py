"""Decides whether a running worker needs a restart. The state of the server has no part in that."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from ..._runtime.clock import monotonic

# How long a loop may make no progress.
_STALL = 30.0


class Health:
    def __init__(self, concurrency: int, handlers_loop: Callable[[], asyncio.AbstractEventLoop | None]) -> None:
        self._concurrency = concurrency
        self._handlers_loop = handlers_loop
        # When the pool last called `watch`, until `end`.
        self._watched_at: float | None = monotonic()
        # When the handlers' loop was given the ping that it has not answered yet.
        self._pinged_at: float | None = None
        self._fault: str | None = None

    def watch(self, stuck_handlers: int, is_leaving: bool) -> None:
        """From the pool's watch loop. A graceful shutdown ends in time whatever the handlers do."""
        self._watched_at = monotonic()
        self._ping()
        if is_leaving:
            self._fault = None
        elif _is_stalled(self._pinged_at):
            self._fault = f"The handlers' event loop has made no progress for {_STALL:g} seconds."
        elif stuck_handlers >= self._concurrency:
            self._fault = f"Too many handlers are stuck: {stuck_handlers}, with a concurrency of {self._concurrency}."
        else:
            self._fault = None

    def end(self) -> None:
        """The watch loop is over. Signing off may still take a while."""
        self._watched_at = None

    def fault(self) -> str | None:
        """From any thread."""
        if _is_stalled(self._watched_at):
            return f"The worker's loop has made no progress for {_STALL:g} seconds."
        return self._fault

    def _ping(self) -> None:
        if self._pinged_at is None and (loop := self._handlers_loop()):
            self._pinged_at = monotonic()
            with suppress(RuntimeError):  # A closed loop makes no progress either.
                loop.call_soon_threadsafe(self._pong)

    def _pong(self) -> None:
        self._pinged_at = None


def _is_stalled(since: float | None) -> bool:
    return since is not None and monotonic() - since >= _STALL
