"""Runs handlers on threads and on an event loop, and gives up on those that do not stop."""

import asyncio
import threading
from contextvars import Context
from dataclasses import dataclass
from itertools import count
from queue import SimpleQueue

from .._model.errors import ActaError, AttemptTimedOut
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._runtime.loops import loops
from .._runtime.process import exit_child
from .call import Call
from .coroutines import Coroutines, place_of
from .handlers import Handlers
from .pool import Pool

# How long a handler keeps its slot after its job has timed out.
_PATIENCE = 5.0
# The same for the handlers of a blocked event loop. Only a new process can free their slots.
_LOOP_PATIENCE = 30.0
# How many more abandoned handlers than slots a process may have. One outage can hang every slot at once.
_SPARE_ABANDONED = 20
_WATCH_INTERVAL = 0.5
_ADVICE = "restart it, and give the worker `isolation=True`, which can kill a handler"


@dataclass
class _Progress:
    thread: int | None = None
    # When the job was first seen to have timed out.
    over_since: float | None = None


class InProcess:
    def __init__(self, pool: Pool, handlers: Handlers, loop: asyncio.AbstractEventLoop | None) -> None:
        self._pool = pool
        self._handlers = handlers
        self._coroutines = Coroutines(loop, pool.shutdown)
        self._lock = threading.Lock()
        self._calls: dict[Call, _Progress] = {}
        # Without the abandoned ones.
        self._threads = 0
        self._thread_numbers = count()
        # None tells a thread to exit.
        self._ready: SimpleQueue[Call | None] = SimpleQueue()
        self._next_watch = 0.0

    def start(self, calls: list[Call]) -> None:
        coroutines = []
        with self._lock:
            for call in calls:
                self._calls[call] = _Progress()
                if call.is_async:
                    coroutines.append(call)
                    continue
                if self._threads < len(self._calls):
                    self._pool.spawn(f"handler-{next(self._thread_numbers)}", self._work)
                    self._threads += 1
                self._ready.put(call)
        if coroutines:
            # The caller may be a job that has just ended, whose context variables the new ones must not inherit.
            Context().run(self._coroutines.start, coroutines, self._handlers.run_async, self._finish)

    def watch(self) -> None:
        blocked_for, now = self._coroutines.watch_loop(), monotonic()
        # A blocking `result` may be waiting for a job that this worker has yet to claim.
        self._pool.is_blocked = blocked_for > 0 and not loops.get().has_waits
        self._give_back_late_batches()
        if now < self._next_watch:
            return
        self._next_watch = now + _WATCH_INTERVAL
        with self._lock:
            over = [(call, progress) for call, progress in self._calls.items() if call.has_timed_out]
        for call, progress in over:
            progress.over_since = progress.over_since or now
            if call.is_async and blocked_for:
                if min(blocked_for, now - progress.over_since) > _LOOP_PATIENCE:
                    self._pool.fail(ActaError(f"the worker has stopped, because its event loop is stuck; {_ADVICE}"))
            elif now - progress.over_since > _PATIENCE:
                self._abandon(call)

    def close(self) -> None:
        if self._pool.is_blocked:
            self._drop_repeated_blockers()
        self._coroutines.close()
        for _ in range(self._threads):
            self._ready.put(None)

    def _drop_repeated_blockers(self) -> None:
        """Let the leases expire of async jobs that an earlier shutdown has already given back.

        Such a job may block the loop and so cause the restarts. The ledger runs it alone only after lost leases.
        """
        for call in self._calls.copy():
            if call.is_async:
                running = [attempt for attempt in call.attempts if attempt.has_begun and not attempt.outcome]
                call.queue_worker.forget([attempt for attempt in running if attempt.times_given_back("shut-down")])

    def _give_back_late_batches(self) -> None:
        """Without waiting for their handlers, which may hang."""
        with self._lock:
            for call in self._calls:
                if call.is_shared and call.has_timed_out:
                    call.stop(AttemptTimedOut(f"{call} has timed out"))
                    self._pool.send(call.take_unsent())

    def _work(self) -> None:
        while self._run(self._ready.get()):
            pass

    def _run(self, call: Call | None) -> bool:
        """Return whether this thread is still needed."""
        if call is None:
            return False
        if progress := self._calls.get(call):
            progress.thread = threading.get_ident()
        try:
            Context().run(self._handlers.run, call, self._coroutines.wait)
        except BaseException as error:
            return self._finish(call, error)
        return self._finish(call, None)

    def _finish(self, call: Call, error: BaseException | None) -> bool:
        """Return whether the handler still had its slot."""
        if call.queue_worker.owner.forked:
            exit_child(error)
        with self._lock:
            if not self._calls.pop(call, None):
                call.queue_worker.stuck_handlers -= 1
                return False
        try:
            call.conclude(error)
            self._pool.finish(call)
        except BaseException as unexpected:  # In a task, nothing else would notice.
            self._pool.fail(unexpected)
        return True

    def _abandon(self, call: Call) -> None:
        with self._lock:
            if not (progress := self._calls.pop(call, None)):
                return
            call.queue_worker.stuck_handlers += 1
            stuck = self._pool.queue_workers.stuck_handlers
            self._threads -= 0 if call.is_async else 1
        logger.error(
            "the handler of %s has not stopped, so its slot goes to other jobs; abandoned handlers: %d%s",
            call,
            stuck,
            f". It is at:\n{place_of(progress.thread)}" if progress.thread else "",
        )
        if stuck > self._pool.concurrency + _SPARE_ABANDONED:
            self._pool.fail(ActaError(f"the worker has stopped, because {stuck} handlers hang; {_ADVICE}"))
        call.stop(AttemptTimedOut(f"{call} has timed out"))
        self._pool.finish(call)
