"""The slots of a running worker.

Each call of a handler has a slot, and waits there until the concurrency lets it run. The settler sends finished items
as one wave and refills their slots in the same request. The poller long-polls for the slots that stayed empty, so a
result never waits behind a poll.
"""

import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Protocol

from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .ahead import Ahead
from .attempt import Attempt
from .batches.collector import Batches, is_overdue, prepare
from .call import Call
from .exiting import disown_pool_threads
from .health import Health
from .intake import Intake
from .outcome import HELD_BACK
from .queue_worker import MAX_PER_REQUEST
from .queue_workers import QueueWorkers
from .shutdown import Shutdown, is_about_to_stop, was_signalled
from .signals import read_arrivals

_TICK = 0.05
# How long a finished item waits for others to join its wave.
_LINGER = 0.001
# How long handlers get to react to `Cancelled`, and steps to end, after the grace period.
_ABORT_TIMEOUT = 5.0
# How long after the grace period a worker returns, even if it could not give its jobs back.
STOP_TIMEOUT = 7.25
# How often a worker that exits when idle checks whether it is.
_IDLE_CHECK = 0.25


class Runner(Protocol):
    """Runs the handlers. It ends each call with the pool's `finish`."""

    def start(self, calls: list[Call]) -> None:
        """From any thread."""

    def watch(self) -> None:
        """Called many times a second."""

    def close(self) -> None: ...


class Pool:
    def __init__(
        self,
        queue_workers: QueueWorkers,
        batches: Batches,
        shutdown: Shutdown,
        concurrency: int,
        prefetch: int,
        health: Health | None,
    ) -> None:
        self.queue_workers = queue_workers
        self.shutdown = shutdown
        self.concurrency = concurrency
        # Set by the runner while new jobs could not start. They would lose their leases when the worker is restarted.
        self.is_blocked = False
        self._batches = batches
        self._health = health
        self._slots = concurrency + prefetch
        self._changed = threading.Condition()
        self._occupied = 0
        self._waiting: deque[Call] = deque()
        # The batches that count as running, but have not started.
        self._filling: set[Call] = set()
        self._running = 0
        self._polling = True
        # Items to settle, and how many slots that frees. None tells the settler to exit.
        self._finished: SimpleQueue[tuple[list[Attempt], int] | None] = SimpleQueue()
        self._error: BaseException | None = None
        self._prefetches = prefetch > 0
        self._ahead: Ahead | None = None
        if prefetch or batches.are_used:
            self._ahead = Ahead([each.recheck for each in queue_workers.queues], partial(self._guard, self._dispatch))
            for queue_worker in queue_workers.queues:
                queue_worker.ahead = self._ahead

    def run(self, runner: Runner, intake: Intake, grace: float | None) -> None:
        """Without a `grace`, a shutdown does not wait for handlers at all."""
        self._runner = runner
        try:
            self.spawn("settler", self._settle)
            self.spawn("poller", lambda: self._poll(intake))
            self._wait_for(lambda: self._stopping() or not self._polling, FOREVER)
            self.shutdown.deadline = monotonic() + (grace or 0) + STOP_TIMEOUT
            self.queue_workers.end_poll()
            self._dispatch()
            if grace is None:
                self._leave_handlers()
            else:
                self._drain(grace)
        finally:
            self.shutdown.requested = True
            self.queue_workers.abort()
            self._finished.put(None)
            if self._health:
                self._health.end()
            runner.close()
        if self._error:
            raise self._error

    def spawn(self, name: str, target: Callable[[], None]) -> threading.Thread:
        """Start a thread whose error stops the worker."""
        thread = threading.Thread(target=self._guard, args=[target], name=f"acta-{name}", daemon=True)
        thread.start()
        return thread

    def fail(self, error: BaseException) -> None:
        """Shut down, and then raise this."""
        self._error = self._error or error
        self.shutdown.requested = True

    def send(self, attempts: list[Attempt]) -> None:
        """Settle items whose call keeps its slot."""
        if self._ahead:
            self._ahead.expect_settle(attempts)
        if attempts:
            self._finished.put((attempts, 0))

    def finish(self, call: Call) -> None:
        """Settle the jobs of a running call, all of which have outcomes, and free its slot."""
        unsent = call.take_unsent()
        if self._ahead:
            self._ahead.expect_settle(unsent)
        with self._changed:
            self._running -= 1
        # Go through the settler even without items, so that the slot is not freed before earlier ones are settled.
        self._finished.put((unsent, 1))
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

    def _drain(self, grace: float) -> None:
        if not (has_drained := self._wait_for(self._drained, grace)):
            self.queue_workers.abort()
            self._wait_for(self._drained, _ABORT_TIMEOUT)
        if was_signalled() and (not has_drained or self.queue_workers.stuck_handlers):
            disown_pool_threads()

    def _leave_handlers(self) -> None:
        """The runner takes the jobs from their handlers, so this waits only for the server."""
        self.queue_workers.leave_handlers()
        self._runner.watch()
        self._wait_for(lambda: not self._polling and not self.queue_workers.hold_jobs, _ABORT_TIMEOUT)
        disown_pool_threads()

    def _guard(self, work: Callable[[], None]) -> None:
        try:
            work()
        except BaseException as error:
            self.fail(error)

    def _stopping(self) -> bool:
        return self.shutdown.requested or is_about_to_stop()

    def _refuses_jobs(self) -> bool:
        return self.is_blocked or self._stopping()

    def _drained(self) -> bool:
        return not self._polling and not self._occupied

    def _wait_for(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Wait in short sleeps, because Ctrl+C does not interrupt a wait for a lock on Windows."""
        deadline = monotonic() + timeout
        while not condition() and monotonic() < deadline:
            time.sleep(_TICK)
            self.queue_workers.owner.require("this run of the worker")  # A signal handler may have forked.
            read_arrivals()
            self._runner.watch()
            self._release_overdue_batches()
            if self._health:
                self._health.watch(self.queue_workers.stuck_handlers, is_leaving=self._stopping() and not self._error)
        return condition()

    def _release(self, call: Call) -> None:
        self._batches.close(call)
        call.release()
        self._finished.put((call.take_unsent(), 1))

    def _release_overdue_batches(self) -> None:
        """Release the batches that have waited for a slot for as long as their jobs' timeouts allow."""
        if self._batches.are_used:
            with self._changed:
                waiting = list(self._waiting) if self._running >= self.concurrency else []
                for call in waiting:
                    if call.handler.size and is_overdue(call):
                        self._waiting.remove(call)
                        self._release(call)

    def _release_held_back(self) -> None:
        """The caller holds the lock."""
        if not (self._ahead and (held_back := self._ahead.held_back())):
            return
        for call in (*self._filling, *self._waiting):
            for attempt in self._batches.remove(call, held_back):
                attempt.end_with(HELD_BACK)
                if attempt.hand_over():
                    self.send([attempt])
        if emptied := sum(not call.attempts for call in self._waiting):
            self._waiting = deque(call for call in self._waiting if call.attempts)
            self._finished.put(([], emptied))

    def _awaits_answer(self, call: Call) -> bool:
        """A job with a timeout is never prefetched, and a batch waits once it has filled."""
        if not self._prefetches or call.handler.size or call.attempts[0].timeout_at:
            return False
        return self._ahead is not None and self._ahead.awaits_answer

    def _refill(self, freed: int, calls: list[Call]) -> None:
        with self._changed:
            self._occupied += len(calls) - freed
            if len(calls) < freed:
                self._changed.notify()
            # A timeout counts from the claim, so such items must not wait for a handler.
            if self._slots > self.concurrency and any(
                attempt.timeout_at for call in calls for attempt in call.attempts
            ):
                self._slots = self.concurrency
            starting = len(calls) - (self._occupied - self._slots)
            for index, call in enumerate(calls):
                if index >= starting and call.attempts[0].timeout_at and not call.handler.size:
                    self._release(call)
                else:
                    self._waiting.append(call)
        self._dispatch()

    def _dispatch(self) -> None:
        """Start as many waiting calls as the concurrency allows. During a shutdown, release them all."""
        starting = []
        with self._changed:
            while self._waiting and self._stopping():
                self._release(self._waiting.popleft())
            self._release_held_back()
            while self._waiting and self._running < self.concurrency and not self._awaits_answer(self._waiting[0]):
                starting.append(call := self._waiting.popleft())
                self._running += 1
                if call.handler.size:
                    self._filling.add(call)
        if not starting:
            return
        if singles := [call for call in starting if not call.handler.size]:
            self._runner.start(singles)
        for call in starting:
            if call.handler.size:
                self.spawn("batch", partial(self._start_batch, call))

    def _start_batch(self, call: Call) -> None:
        try:
            self._batches.fill(call, call.handler.wait, self._refuses_jobs, partial(self._refill, 0))
            if self._ahead and not self._ahead.wait(lambda: self._stopping() or is_overdue(call, is_filled=True)):
                self._ahead.hold_back(call.attempts)
            with self._changed:
                self._release_held_back()
                self._filling.remove(call)
            self.send(prepare(call))
        except Exception as error:
            self.fail(error)
        if call.attempts and not self._stopping():
            self._runner.start([call])
        else:
            call.release()
            self.finish(call)

    def _room_after(self, freed: int) -> int:
        with self._changed:
            return max(freed - max(self._occupied - self._slots, 0), 0)

    def _poll(self, intake: Intake) -> None:
        # With one queue and no batches, the settler refills every slot while there are jobs.
        is_main_source, expects_jobs = self._batches.are_used or len(self.queue_workers.queues) > 1, False
        try:
            while not self._stopping():
                with self._changed:
                    if not self._changed.wait_for(lambda: self._occupied < self._slots and not self.is_blocked, _TICK):
                        continue
                    # A run that is about to end should not wait for a poll.
                    if intake.wait != FOREVER and not expects_jobs:
                        self._changed.wait_for(lambda: not self._occupied, _TICK)
                    if self._occupied >= self._slots:
                        continue
                    free, idle = self._slots - self._occupied, not self._occupied
                if intake.wait == FOREVER:
                    attempts = self.queue_workers.claim(free, FOREVER, self._refuses_jobs)
                elif not idle:
                    attempts = self.queue_workers.claim(free, 0 if expects_jobs else _IDLE_CHECK, self._stopping)
                elif not (attempts := intake.claim(free, self._stopping)):
                    return
                expects_jobs = is_main_source and bool(attempts)
                self._refill(0, self._batches.group(attempts))
                del attempts  # A finished job must not stay in memory while the worker is idle.
        finally:
            self._polling = False

    def _settle(self) -> None:
        while finished := self._finished.get():
            (wave, freed), deadline = finished, time.perf_counter() + _LINGER
            with suppress(Empty):
                # Half of the server's limit leaves room for a whole batch.
                while freed < self._occupied and len(wave) < MAX_PER_REQUEST / 2:
                    if not (finished := self._finished.get(timeout=max(deadline - time.perf_counter(), 0))):
                        return
                    wave += finished[0]
                    freed += finished[1]
            claimed = []
            try:
                claimed = self.queue_workers.settle(wave, 0 if self._refuses_jobs() else self._room_after(freed))
            except Exception as error:
                self.fail(error)
            self._refill(freed, self._batches.group(claimed))
            del finished, wave, claimed
