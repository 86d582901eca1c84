"""Runs async handlers as tasks, and cancels those that must stop."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextvars import Context
from queue import SimpleQueue
from typing import NamedTuple

from .._model.errors import ActaError, AttemptTimedOut, LoopEnded
from .._runtime.loops import Run, loops
from .attempt import Attempt
from .branches import cancel_steps
from .call import Call
from .culprits import jobs_on_loop, place_of
from .shutdown import Shutdown
from .stalls import LONG_DELAY, stalls

_WATCH_INTERVAL = 0.05
_LONG_BLOCK = 2.0

Finish = Callable[[Call, BaseException | None], object]


class Sighting(NamedTuple):
    """An event loop has run the watcher's timer."""

    # By `Stalls.running_time`.
    at: float
    thread: int
    loop: asyncio.AbstractEventLoop


class Coroutines:
    def __init__(self, loop: asyncio.AbstractEventLoop | None, shutdown: Shutdown) -> None:
        self._given_loop = loop
        self._shutdown = shutdown
        self._loops = loops.get()
        self.watcher = Watcher(shutdown)
        self._counted_until = 0.0
        if loop:
            self._loops.borrowed.append(loop)

    def close(self) -> None:
        if self._given_loop:
            self._loops.borrowed.remove(self._given_loop)

    def start(self, calls: list[Call], handle: Callable[[Call], Awaitable[None]], finish: Finish) -> None:
        """From any thread, start a task for each call."""

        def run_of(call: Call) -> Run:
            async def main(is_apart: bool) -> None:
                watcher = Watcher(self._shutdown) if is_apart else self.watcher
                finish(call, await watcher.supervise(call, handle(call)))

            return Run([attempt.id for attempt in call.attempts], (call.queue_worker.path, call.name), main)

        self._loops.start([run_of(call) for call in calls], self._given_loop)

    def wait(self, call: Call, work: Awaitable[None]) -> None:
        """From a handler's thread, run the awaitable that the handler has returned."""
        end: SimpleQueue[BaseException | None] = SimpleQueue()
        self.start([call], lambda _: work, lambda _, error: end.put(error))
        try:
            if (error := end.get()) is not None:
                raise error
        finally:
            error = None  # Its traceback holds this frame.

    def watch_loop(self) -> float:
        """From another thread: measure a block. If it is a long one, warn, and return its seconds so far."""
        now = stalls.get().running_time()
        if not (seen := self.watcher.last_seen):
            return 0
        if now - (due := seen.at + _WATCH_INTERVAL) >= LONG_DELAY:
            for call in self.watcher.bystanders():
                call.note_block(now - max(due, self._counted_until))
            self._counted_until = now
        if (blocked_for := now - seen.at) <= _LONG_BLOCK:
            return 0
        self._loops.warn(
            "the event loop has been blocked for %.0f s, which holds up every async handler; "
            "use `item.aio` and `asyncio.to_thread`, or a plain `def` handler. It is at:\n%s",
            blocked_for,
            place_of(seen.thread),
        )
        return blocked_for


class Watcher:
    """The handlers of one worker on one loop."""

    def __init__(self, shutdown: Shutdown) -> None:
        # None while there are no handlers.
        self.last_seen: Sighting | None = None
        self._shutdown = shutdown
        self._watched: dict[Call, asyncio.Task[object]] = {}
        self._reasons: dict[Call, ActaError] = {}

    async def supervise(self, call: Call, work: Awaitable[None]) -> BaseException | None:
        """Return what `work` raised. If the watcher cancelled it, return the watcher's reason instead."""
        task = asyncio.current_task()
        assert task is not None
        self._watched[call] = task
        if self.last_seen is None:
            self._set_timer()
        # No variable may keep the error, whose traceback holds this frame.
        try:
            await work
        except BaseException as error:
            return await self._end(call, error)
        return await self._end(call, None)

    async def _end(self, call: Call, error: BaseException | None) -> BaseException | None:
        self._watched.pop(call, None)
        reason = self._reasons.pop(call, None)
        if isinstance(reason, AttemptTimedOut) or (reason and isinstance(error, asyncio.CancelledError)):
            return reason
        if isinstance(error, asyncio.CancelledError):
            # A loop that ends cancels all its tasks at once. Let the worker's own task see that first.
            await asyncio.sleep(0)
            if self._shutdown.requested:
                return LoopEnded("the event loop has ended")
        return error

    def calls(self) -> set[Call]:
        return set(self._watched.copy())

    def bystanders(self) -> list[Call]:
        """From another thread, while the loop is blocked: the calls that are not blocking it.

        A callback belongs to no task. It is taken to be the handler's if there is only one.
        """
        calls = list(self.calls())
        if not (seen := self.last_seen) or (culprits := jobs_on_loop(seen.loop)) is None:
            return calls if len(calls) > 1 else []
        return [call for call in calls if call.attempts[0].id not in culprits]

    def cancel_first(self) -> None:
        """From another thread, while the loop is blocked: cancel the handlers that must stop before any goes on."""
        if seen := self.last_seen:
            handle = seen.loop.call_soon_threadsafe(self._cancel_stopped, context=Context())
            # asyncio has no public way to jump the queue. Running the callback twice does no harm.
            if (ready := getattr(seen.loop, "_ready", None)) is not None:
                ready.appendleft(handle)

    def _set_timer(self) -> None:
        stalls.get().note_thread()
        self.last_seen = Sighting(stalls.get().running_time(), threading.get_ident(), asyncio.get_running_loop())
        asyncio.get_running_loop().call_later(_WATCH_INTERVAL, self._watch, context=Context())

    def _cancel_stopped(self) -> None:
        for call, task in list(self._watched.items()):
            if (reason := call.reason_to_stop()) and _must_cancel(call):
                del self._watched[call]
                self._reasons[call] = reason
                cancel_steps([attempt.calls for attempt in call.attempts], task, str(reason))

    def _watch(self) -> None:
        self._cancel_stopped()
        if self._watched:
            self._set_timer()
        else:
            self.last_seen = None


def _must_cancel(call: Call) -> bool:
    """A handler that has settled its jobs may go on. The worker itself settles a batch that has timed out."""
    if call.is_shared and call.has_timed_out:
        return True
    return not all(attempt.is_settled for attempt in call.attempts) and not any(map(_may_finish_steps, call.attempts))


def _may_finish_steps(attempt: Attempt) -> bool:
    """Whether a shutdown should let the running steps finish.

    A cancelled step's thread would go on, so the shutdown waits for as long as it can still release the job.
    """
    return attempt.calls.has_running_steps and not attempt.holder.is_closed and not attempt.reason_of_job()
