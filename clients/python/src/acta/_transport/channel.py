"""The one connection on which a process makes its calls to a private server, from any thread or event loop."""

import asyncio
import copy
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count

from .._model.request import ConnectError, Exchange, ReadError, ReadTimeout, Response, TransportError, UnusableBinary
from .._runtime.clock import monotonic
from .._runtime.threads import wake
from .frames import Frames, call_frame, cancel_frame
from .launcher import EARLIER_RELEASE, Address

# Silence is counted in ticks and not by a clock, so that a freeze or a suspension of this process counts as one tick.
_TICK = 0.5
_TICKS_UNTIL_PING = 6
_TICKS_UNTIL_HUNG = 26
_START_TIMEOUT = 30.0
# A server that refuses a connection is ending. After this time, the next channel should find that it has ended.
_TIME_TO_END = 0.05
# Ctrl+C does not interrupt a wait for a lock on Windows.
_MAX_WAIT = 0.25 if sys.platform == "win32" else 3600.0
# A caller that wakes this much too late was stalled. So was the reader, which gets as long to find the answer.
_STALL = 0.1
_PING = 0


class Closed(ConnectError):
    """The channel has ended before the call was written, so another channel can take the call."""


class _Call:
    __slots__ = ("outcome", "waiter")

    def __init__(self, waiter: "threading.Lock | asyncio.Future[None]") -> None:
        self.waiter = waiter
        self.outcome: Response | TransportError | None = None


class Channel:
    """Its thread finds the server, connects and then reads. Raises RuntimeError or OSError if there is no room for it.

    It has no lock to wait for, because a signal handler may make a call while its thread is inside another.
    """

    def __init__(self, find: Callable[[float], Address], on_hang: Callable[[Address], None]) -> None:
        # Once this is false, it takes no new call.
        self.is_usable = True
        self.calls: dict[int, _Call] = {}
        self._numbers = count(_PING + 1)
        self._frames = Frames()
        self._has_connected = False
        self._is_under_suspicion = False
        self._silent_ticks = 0
        try:
            threading.Thread(target=self._run, args=[find, on_hang], name="acta-channel", daemon=True).start()
        except BaseException:  # After Ctrl+C the thread may be running, and nobody would ever end it.
            self.close()
            raise

    @property
    def is_interrupted(self) -> bool:
        """Whether the caller is a signal handler whose thread was writing."""
        return self._frames.writer == threading.get_ident()

    def call(self, exchange: Exchange, target: str, headers: dict[str, str]) -> Response:
        answered = threading.Lock()
        answered.acquire()
        call, number, now = _Call(answered), next(self._numbers), monotonic()
        end = min(now + exchange.patience, exchange.deadline)
        try:
            self._queue(number, call, call_frame(number, exchange.method, target, headers, exchange.content or b""))
            self._frames.flush()
            while not answered.acquire(True, min(max(end - now, 0), _MAX_WAIT)):
                if (now := monotonic()) >= end:
                    answered.acquire(True, _STALL if now > end + _STALL else 0)
                    break
        finally:
            outcome = call.outcome or self._give_up(number)
        if isinstance(outcome, Response):
            return outcome
        raise copy.copy(outcome)

    async def call_async(self, exchange: Exchange, target: str, headers: dict[str, str]) -> Response:
        loop = asyncio.get_running_loop()
        answered: asyncio.Future[None] = loop.create_future()
        call, number = _Call(answered), next(self._numbers)
        timer = loop.call_later(min(exchange.patience, exchange.deadline - monotonic()), wake, [answered])
        try:
            self._queue(number, call, call_frame(number, exchange.method, target, headers, exchange.content or b""))
            if len(self.calls) > 1:  # The other tasks of this turn of the loop may share the write.
                loop.call_soon(self._frames.flush)
            else:
                self._frames.flush()
            await answered
        finally:
            timer.cancel()
            outcome = call.outcome or self._give_up(number)
        if isinstance(outcome, Response):
            return outcome
        raise copy.copy(outcome)

    def suspect(self) -> None:
        """Find out whether the server has hung, even if no call is open."""
        self._is_under_suspicion = True

    def close(self) -> None:
        """End it once its open calls have ended, and a server that has left one unanswered has shown that it lives."""
        self.is_usable = False
        if self._is_under_suspicion:
            self._ping()
        elif not self.calls:
            self._frames.end()

    def _ping(self) -> None:
        self._frames.queued[_PING] = call_frame(_PING, "GET", "/private/ping", {}, b"")
        self._frames.flush()

    def _queue(self, number: int, call: _Call, frame: bytes) -> None:
        # In this order, so that either the call sees the channel's end, or that end sees the call.
        self.calls[number] = call
        if not self.is_usable:
            self.calls.pop(number, None)
            raise Closed("the channel has closed")
        self._frames.queued[number] = frame

    def _give_up(self, number: int) -> TransportError:
        self.suspect()
        self.calls.pop(number, None)
        if self._frames.queued.pop(number, None):
            return ConnectError("it takes no calls" if self._has_connected else "it is still starting")
        self._frames.queued[-number] = cancel_frame(number)
        self._frames.flush()
        return ReadTimeout("timed out")

    def _run(self, find: Callable[[float], Address], on_hang: Callable[[Address], None]) -> None:
        error: TransportError = ReadError("the channel has closed")
        try:
            self._open(address := find(_START_TIMEOUT))
            while self.is_usable or self.calls or self._is_under_suspicion:
                if self._receive():
                    self._deliver(self._frames.take_answers())
        except _Hung:
            self.is_usable, error = False, ReadError("it has hung")
            on_hang(address)
        except TransportError as cause:
            error = copy.copy(cause)  # Without the frames, whose variables have the secret.
        except Exception as cause:
            error = ReadError(str(cause))
        finally:
            self._end(error)

    def _open(self, address: Address) -> None:
        self._frames.connect(address, _START_TIMEOUT)
        self.suspect()
        while not (status := self._frames.take_status()):
            self._receive()
        if status == b"401":  # The server has ended, and another has taken its port.
            raise ConnectError("it has refused its secret")
        if status != b"101":
            raise UnusableBinary(f"the binary `orchestrator` {EARLIER_RELEASE}")
        self._has_connected = True
        self._frames.begin_writing()

    def _receive(self) -> bool:
        """Wait for one tick at most. Returns whether any bytes have come."""
        frames = self._frames
        if frames.receive(_TICK):
            self._silent_ticks, self._is_under_suspicion = 0, False
            return True
        self._silent_ticks += bool(self.calls or self._is_under_suspicion)
        if self._silent_ticks >= _TICKS_UNTIL_HUNG:
            raise _Hung
        if self._has_connected and self._silent_ticks >= _TICKS_UNTIL_PING:
            if self._silent_ticks == _TICKS_UNTIL_PING:
                self.suspect()
                self._ping()
            elif _PING in frames.queued and not frames.is_full:
                raise ReadError("a signal handler has interrupted a write to the channel")
        return False

    def _deliver(self, outcomes: Sequence[tuple[int, Response | TransportError]]) -> None:
        of_loops: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        for number, outcome in outcomes:
            if call := self.calls.pop(number, None):
                call.outcome = outcome
                if isinstance(call.waiter, asyncio.Future):
                    of_loops.setdefault(call.waiter.get_loop(), []).append(call.waiter)
                else:
                    call.waiter.release()
        for loop, waiters in of_loops.items():
            with suppress(RuntimeError):  # The loop has closed.
                loop.call_soon_threadsafe(wake, waiters)

    def _end(self, error: TransportError) -> None:
        queued = self._frames.queued
        unsent = error if error.is_unsent else Closed(str(error))
        if not self._has_connected:
            error = unsent
            time.sleep(_TIME_TO_END if isinstance(unsent, Closed) else 0)
        self.is_usable = False
        self._frames.end()
        self._deliver([(number, unsent if queued.pop(number, None) else error) for number in list(self.calls)])
        queued.clear()


class _Hung(Exception):
    """The server has answered neither its calls nor a ping."""
