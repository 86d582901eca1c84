"""The slots of a running worker.

Each claimed item occupies a slot, and waits there until the concurrency lets it run. The settler sends finished items
as one wave and refills their slots in the same request. The poller long-polls for the slots that stayed empty, so a
result never waits behind a poll.
"""

import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Protocol

from ._clock import monotonic
from ._health import Health
from ._intake import Intake
from ._item import Item
from ._outcome import RELEASE, Outcome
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


class Runner(Protocol):
    """Runs the handlers. It ends each item with the pool's `finish`, or with `vacate` if the handler has settled it."""

    def start(self, items: list[Item]) -> None:
        """From any thread."""

    def watch(self) -> None:
        """Called many times a second."""

    def close(self) -> None: ...


class Pool:
    def __init__(
        self, session: Session, shutdown: Shutdown, concurrency: int, prefetch: int, health: Health | None
    ) -> None:
        self.session = session
        self.shutdown = shutdown
        self.concurrency = concurrency
        # Set by the runner while new jobs could not start. They would lose their leases when the worker is restarted.
        self.is_blocked = False
        self._health = health
        self._slots = concurrency + prefetch
        self._changed = threading.Condition()
        self._occupied = 0
        self._waiting: deque[Item] = deque()
        self._running = 0
        self._polling = True
        # None tells the settler to exit.
        self._finished: SimpleQueue[Item | None] = SimpleQueue()
        self._error: BaseException | None = None

    def run(self, runner: Runner, intake: Intake, grace: float) -> None:
        self._runner = runner
        try:
            self.spawn("settler", self._settle)
            self.spawn("poller", lambda: self._poll(intake))
            self._wait_for(lambda: self._stopping() or not self._polling, FOREVER)
            self._dispatch()
            if not self._wait_for(self._drained, grace):
                self.session.aborting = True
                self._wait_for(self._drained, _ABORT_TIMEOUT)
        finally:
            self.shutdown.requested = self.session.aborting = True
            self._finished.put(None)
            if self._health:
                self._health.end()
            runner.close()
        if self._error:
            raise self._error

    def spawn(self, name: str, target: Callable[[], None]) -> threading.Thread:
        """Start a thread whose error stops the worker."""

        def guarded() -> None:
            try:
                target()
            except BaseException as error:
                self.fail(error)

        thread = threading.Thread(target=guarded, name=f"acta-{name}", daemon=True)
        thread.start()
        return thread

    def fail(self, error: BaseException) -> None:
        """Shut down, and then raise this."""
        self._error = self._error or error
        self.shutdown.requested = True

    def finish(self, item: Item, outcome: Outcome | None = None) -> None:
        """Settle a running item with this outcome, unless it has one."""
        item._outcome = item._outcome or outcome
        with self._changed:
            self._running -= 1
        self._finished.put(item)
        if self._waiting:
            self._dispatch()

    def withhold(self) -> None:
        """Keep one handler's slot empty until `vacate`."""
        with self._changed:
            self._running += 1
            self._occupied += 1

    def vacate(self) -> None:
        """Free a handler's slot without a settle."""
        with self._changed:
            self._running -= 1
        self._refill(1, [])

    def _stopping(self) -> bool:
        return self.shutdown.requested

    def _refuses_jobs(self) -> bool:
        return self.is_blocked or self._stopping()

    def _drained(self) -> bool:
        return not self._polling and not self._occupied

    def _wait_for(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Wait in short sleeps, because Ctrl+C does not interrupt a wait for a lock on Windows."""
        deadline = monotonic() + timeout
        while not condition() and monotonic() < deadline:
            time.sleep(_TICK)
            self.session.owner.require("this run of the worker")  # A signal handler may have forked.
            self._runner.watch()
            if self._health:
                self._health.watch(self.session.stuck_handlers, is_leaving=self._stopping() and not self._error)
        return condition()

    def _release(self, item: Item) -> None:
        item._outcome = RELEASE
        self._finished.put(item)

    def _refill(self, freed: int, items: list[Item]) -> None:
        with self._changed:
            self._occupied += len(items) - freed
            if len(items) < freed:
                self._changed.notify()
            # A timeout counts from the claim, so such items must not wait for a handler.
            if self._slots > self.concurrency and any(item.timeout_at for item in items):
                self._slots = self.concurrency
            starting = len(items) - (self._occupied - self._slots)
            for index, item in enumerate(items):
                if index >= starting and item.timeout_at:
                    self._release(item)
                else:
                    self._waiting.append(item)
        self._dispatch()

    def _dispatch(self) -> None:
        """Start as many waiting items as the concurrency allows. During a shutdown, release them all."""
        starting = []
        with self._changed:
            while self._waiting and self._stopping():
                self._release(self._waiting.popleft())
            while self._waiting and self._running < self.concurrency:
                starting.append(self._waiting.popleft())
                self._running += 1
        if starting:
            self._runner.start(starting)

    def _room_after(self, freed: int) -> int:
        with self._changed:
            return max(freed - max(self._occupied - self._slots, 0), 0)

    def _poll(self, intake: Intake) -> None:
        try:
            while not self._stopping():
                with self._changed:
                    if not self._changed.wait_for(lambda: self._occupied < self._slots and not self.is_blocked, _TICK):
                        continue
                    if intake.wait != FOREVER:  # A run that is about to end should not wait for a poll.
                        self._changed.wait_for(lambda: not self._occupied, _TICK)
                    if self._occupied >= self._slots:
                        continue
                    free, idle = self._slots - self._occupied, not self._occupied
                if intake.wait == FOREVER:
                    items = self.session.claim(free, FOREVER, self._refuses_jobs)
                elif not idle:
                    items = self.session.claim(free, _IDLE_CHECK, self._stopping)
                elif not (items := intake.claim(free, self._stopping)):
                    return
                self._refill(0, items)
                del items  # A finished job must not stay in memory while the worker is idle.
        finally:
            self._polling = False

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
                claimed = self.session.settle(wave, 0 if self._refuses_jobs() else self._room_after(len(wave)))
            except Exception as error:
                self.fail(error)
            self._refill(len(wave), claimed)
            del item, wave, claimed
