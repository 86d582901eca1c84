"""Records where a coroutine's request loses time in this process, so that its timeout does not blame the server."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from .._model.exchange import LocalTimeout, TransportError

# The seconds between two checks that an event loop is running.
_TICK = 0.1


class LoopWatch:
    """Adds up how late an event loop runs a timer, while it has requests in progress."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._requests = 0
        self._lateness = 0.0

    @property
    def blocked(self) -> float:
        """The seconds so far. Read it only between `begin` and `end`."""
        return self._lateness + max(self.loop.time() - self._due, 0)

    def begin(self) -> None:
        self._requests += 1
        if self._requests == 1:
            self._set_timer()

    def end(self) -> None:
        self._requests -= 1
        if self._requests == 0:
            self._timer.cancel()

    def _set_timer(self) -> None:
        self._due = self.loop.time() + _TICK
        self._timer = self.loop.call_later(_TICK, self._tick)

    def _tick(self) -> None:
        self._lateness = self.blocked
        self._set_timer()


class Delays:
    """Surrounds one attempt."""

    def __init__(self, watch: LoopWatch) -> None:
        self._watch = watch
        # Set if the attempt was ended during some work of this process.
        self.interruption: LocalTimeout | None = None

    def __enter__(self) -> "Delays":
        self._watch.begin()
        self._start, self._blocked_before = self._watch.loop.time(), self._watch.blocked
        self._token = _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._watch.end()
        # A task that is destroyed with its loop is closed in another context.
        with suppress(ValueError):
            _current.reset(self._token)

    def explain(self, timeout: TransportError) -> TransportError:
        """The error to report in place of `timeout`."""
        error = self.interruption or timeout
        elapsed, blocked = self._watch.loop.time() - self._start, self._watch.blocked - self._blocked_before
        if blocked <= elapsed / 2:
            return error
        message = f"this process's event loop was blocked for {blocked:.1f} of {elapsed:.1f} seconds"
        return LocalTimeout(message, error.is_unsent)


_current: ContextVar[Delays] = ContextVar("acta.delays")


@contextmanager
def local_work(activity: str, *, is_unsent: bool) -> Iterator[None]:
    """Around a part of an attempt in which the server has nothing to do."""
    delays = _current.get()
    try:
        yield
    except asyncio.CancelledError:
        delays.interruption = LocalTimeout(f"this client was still {activity}", is_unsent)
        raise
