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
from .coroutines import Coroutines
from .culprits import place_of
from .handlers import Handlers
from .pool import Pool
from .stalls import stalls
from .stuck_loop import StuckLoop, has_timed_out_before, let_interrupted_go_first

# How long a handler keeps its slot after its job has timed out or was lost.
_PATIENCE = 5.0
# How long the event loop may stay blocked after that. Only a new process can free it.
_LOOP_PATIENCE = 30.0
# How many more abandoned handlers than slots a process may have. One outage can hang every slot at once.
_SPARE_ABANDONED = 20
_WATCH_INTERVAL = 0.5
_ADVICE = "restart it, and give the worker `isolation=True`, which can kill a handler"


@dataclass
class _Progress:
    thread: int | None = None
    # When the job was first seen to be over.
    over_since: float | None = None


class InProcess:
    def __init__(self, pool: Pool, handlers: Handlers, loop: asyncio.AbstractEventLoop | None) -> None:
        self._pool = pool
        self._handlers = handlers
        self._coroutines = Coroutines(loop, pool.shutdown)
        self._stuck_loop = StuckLoop(self._coroutines.watcher, pool.send)
        self._lock = threading.Lock()
        self._calls: dict[Call, _Progress] = {}
        self._abandoned: set[Call] = set()
        # Without the abandoned ones.
        self._threads = 0
        self._thread_numbers = count()
        # None tells a thread to exit.
        self._ready: SimpleQueue[Call | None] = SimpleQueue()
        self._next_watch = 0.0
        # Since when the event loop has been blocked although one of its jobs has timed out or was lost.
        self._overdue_since: float | None = None
        stalls.get().observers.add(self._note_gil_holder)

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
            Context().run(self._coroutines.start, coroutines, self._run_async, self._finish)

    def watch(self) -> None:
        blocked_for, now = self._coroutines.watch_loop(), monotonic()
        is_stuck = self._stuck_loop.is_stuck(blocked_for)
        # A blocking `result` may be waiting for a job that this worker has yet to claim.
        self._pool.is_blocked = is_stuck or (blocked_for > 0 and not loops.get().has_waits)
        if is_stuck:
            self._stuck_loop.give_back_neighbours(list(self._calls))
        self._give_back_late_batches()
        self._give_back_left_calls()
        if now < self._next_watch:
            return
        self._next_watch = now + _WATCH_INTERVAL
        self._watch_blocked_loop(blocked_for, now)
        for call, progress in self._calls.copy().items():
            if call.has_timed_out or call.is_lost or call.is_taken:
                progress.over_since = progress.over_since or now
                if now - progress.over_since > _PATIENCE:
                    self._abandon(call)

    def close(self) -> None:
        stalls.get().observers.discard(self._note_gil_holder)
        if self._pool.is_blocked:
            self._stuck_loop.drop_repeated_culprit(list(self._calls))
        self._coroutines.close()
        for _ in range(self._threads):
            self._ready.put(None)

    def _watch_blocked_loop(self, blocked_for: float, now: float) -> None:
        calls = [*self._calls.copy(), *self._abandoned.copy()] if blocked_for else []
        if not any(call.is_async and (call.has_timed_out or call.is_lost) for call in calls):
            self._overdue_since = None
            return
        self._overdue_since = self._overdue_since or now
        if min(blocked_for, now - self._overdue_since) > _LOOP_PATIENCE:
            self._pool.fail(ActaError(f"the worker has stopped, because its event loop is stuck; {_ADVICE}"))

    def _note_gil_holder(self, thread: int, seconds: float) -> None:
        watcher, calls = self._coroutines.watcher, self._calls.copy()
        held_up = {call for call, progress in calls.items() if progress.thread != thread}
        if (seen := watcher.last_seen) and seen.thread == thread:
            held_up -= watcher.calls().difference(watcher.bystanders())
        for call in held_up:
            call.note_block(seconds)

    def _give_back_late_batches(self) -> None:
        """Without waiting for their handlers, which may hang."""
        with self._lock:
            for call in self._calls:
                if call.is_shared and call.has_timed_out:
                    call.stop(AttemptTimedOut(f"{call} has timed out"))
                    self._pool.send(call.take_unsent())

    def _give_back_left_calls(self) -> None:
        for call in list(self._calls):
            if call.queue_worker.leaves_handlers:
                for attempt in call.attempts:
                    attempt.take()
                self._pool.send(call.take_unsent())

    async def _run_async(self, call: Call) -> None:
        if has_timed_out_before(call):
            await let_interrupted_go_first(call, list(self._calls), self._pool.shutdown)
        await self._handlers.run_async(call)

    def _work(self) -> None:
        while self._run(self._ready.get()):
            pass

    def _run(self, call: Call | None) -> bool:
        """Return whether this thread is still needed."""
        if call is None:
            return False
        if progress := self._calls.get(call):
            progress.thread = threading.get_ident()
        stalls.get().note_thread()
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
                self._abandoned.discard(call)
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
            self._abandoned.add(call)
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
        if reason := call.reason_to_stop():
            call.stop(reason)
        self._pool.finish(call)
