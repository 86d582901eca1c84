"""The threads and tasks of a running worker.

Each claimed item occupies a slot, and waits there until the concurrency lets it run. The settler sends finished items
as one wave and refills their slots in the same request. The poller long-polls for the slots that stayed empty, so a
result never waits behind a poll.
"""

import asyncio
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue

from ._coroutines import Coroutines
from ._handlers import Handlers
from ._http import logger
from ._intake import Intake
from ._item import Item
from ._outcome import RELEASE
from ._process import exit_child
from ._session import Session
from ._shutdown import Shutdown
from ._wire import FOREVER

_TICK = 0.05
# How long a finished item waits for others to join its wave.
_LINGER = 0.001
# How long handlers get to react to `Cancelled`, and steps to end, after the grace period.
_ABORT_TIMEOUT = 5.0
# How often a worker that exits when idle checks whether it is.
_IDLE_CHECK = 0.25


class Pool:
    def __init__(
        self,
        session: Session,
        shutdown: Shutdown,
        handlers: Handlers,
        loop: asyncio.AbstractEventLoop | None,
        concurrency: int,
        prefetch: int,
    ) -> None:
        self._session = session
        self._shutdown = shutdown
        self._handlers = handlers
        self._coroutines = Coroutines(loop, shutdown)
        self._concurrency = concurrency
        self._slots = concurrency + prefetch
        self._changed = threading.Condition()
        self._occupied = 0
        self._waiting: deque[Item] = deque()
        self._running = 0
        self._threads = 0
        self._polling = True
        # None tells a thread to exit.
        self._ready: SimpleQueue[Item | None] = SimpleQueue()
        self._finished: SimpleQueue[Item | None] = SimpleQueue()
        self._error: BaseException | None = None

    def run(self, intake: Intake, grace: float) -> None:
        try:
            self._spawn("settler", self._settle)
            self._spawn("poller", lambda: self._poll(intake))
            self._wait_for(lambda: self._stopping() or not self._polling, FOREVER)
            self._dispatch()
            if not self._wait_for(self._drained, grace):
                self._session.aborting = True
                self._wait_for(self._drained, _ABORT_TIMEOUT)
        finally:
            self._shutdown.requested = self._session.aborting = True
            self._coroutines.close()
            self._finished.put(None)
            for _ in range(self._threads):
                self._ready.put(None)
        if self._error:
            raise self._error

    def _stopping(self) -> bool:
        return self._shutdown.requested

    def _drained(self) -> bool:
        return not self._polling and not self._occupied

    def _wait_for(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Wait in short sleeps, because Ctrl+C does not interrupt a wait for a lock on Windows."""
        deadline = time.monotonic() + timeout
        while not condition() and time.monotonic() < deadline:
            time.sleep(_TICK)
            self._session.owner.require("this run of the worker")  # A signal handler may have forked.
            self._coroutines.warn_if_blocked()
        return condition()

    def _spawn(self, name: str, target: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                target()
            except BaseException as error:
                self._fail(error)

        threading.Thread(target=guarded, name=f"acta-{name}", daemon=True).start()

    def _fail(self, error: BaseException) -> None:
        self._error = self._error or error
        self._shutdown.requested = True

    def _release(self, item: Item) -> None:
        item._outcome = RELEASE
        self._finished.put(item)

    def _refill(self, freed: int, items: list[Item]) -> None:
        with self._changed:
            self._occupied += len(items) - freed
            if len(items) < freed:
                self._changed.notify()
            # A timeout counts from the claim, so such items must not wait for a handler.
            if self._slots > self._concurrency and any(item.timeout_at for item in items):
                self._slots = self._concurrency
            starting = len(items) - (self._occupied - self._slots)
            for index, item in enumerate(items):
                if index >= starting and item.timeout_at:
                    self._release(item)
                else:
                    self._waiting.append(item)
        self._dispatch()

    def _dispatch(self) -> None:
        """Start as many waiting items as the concurrency allows. During a shutdown, release them all."""
        coroutines = []
        with self._changed:
            while self._waiting and self._stopping():
                self._release(self._waiting.popleft())
            while self._waiting and self._running < self._concurrency:
                item = self._waiting.popleft()
                self._running += 1
                if self._handlers.is_async(item):
                    coroutines.append(item)
                    continue
                if self._threads < self._running:
                    self._spawn(f"handler-{self._threads}", self._work)
                    self._threads += 1
                self._ready.put(item)
        if coroutines:
            self._coroutines.start(coroutines, self._handlers.call_async, self._finish)

    def _room_after(self, freed: int) -> int:
        with self._changed:
            return max(freed - max(self._occupied - self._slots, 0), 0)

    def _poll(self, intake: Intake) -> None:
        try:
            while not self._stopping():
                with self._changed:
                    if not self._changed.wait_for(lambda: self._occupied < self._slots, _TICK):
                        continue
                    if intake.wait != FOREVER:  # A run that is about to end should not wait for a poll.
                        self._changed.wait_for(lambda: not self._occupied, _TICK)
                    if self._occupied >= self._slots:
                        continue
                    free, idle = self._slots - self._occupied, not self._occupied
                if not idle and intake.wait != FOREVER:
                    items = self._session.claim(free, _IDLE_CHECK, self._stopping)
                elif not (items := intake.claim(free, self._stopping)):
                    return
                self._refill(0, items)
        finally:
            self._polling = False

    def _work(self) -> None:
        while item := self._ready.get():
            error = None
            try:
                self._handlers.call(item, self._coroutines.wait)
            except BaseException as raised:
                error = raised
            self._finish(item, error)

    def _finish(self, item: Item, error: BaseException | None) -> None:
        if self._session.owner.forked:
            exit_child(error)
        with self._changed:
            self._running -= 1
        try:
            if item._outcome is None:
                item._conclude(error)
                self._finished.put(item)
            else:
                if error and not item.lost:
                    logger.error("the handler raised after it had settled %s", item.id, exc_info=error)
                self._refill(1, [])
            if self._waiting:
                self._dispatch()
        except BaseException as unexpected:  # In a task, nothing else would notice.
            self._fail(unexpected)

    def _settle(self) -> None:
        while item := self._finished.get():
            wave, deadline = [item], time.perf_counter() + _LINGER
            with suppress(Empty):
                while len(wave) < self._occupied:
                    if not (item := self._finished.get(timeout=max(deadline - time.perf_counter(), 0))):
                        return
                    wave.append(item)
            claimed = []
            try:
                claimed = self._session.settle(wave, 0 if self._stopping() else self._room_after(len(wave)))
            except Exception as error:
                self._fail(error)
            self._refill(len(wave), claimed)
