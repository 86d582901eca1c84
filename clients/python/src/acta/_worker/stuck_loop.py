"""Gives back the jobs that wait for an event loop which something else has blocked for good."""

import asyncio
from collections.abc import Callable

from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._runtime.loops import loops
from .attempt import Attempt
from .call import Call
from .coroutines import Watcher
from .culprits import jobs_on_pool_threads
from .outcome import failure
from .shutdown import Shutdown

# Working programs block their loops for a few seconds, and giving a job back repeats its work.
_STUCK_AFTER = 10.0
# A job lets others go first for at most this fraction of its time, and for at most this many seconds.
_HEAD_START_PART = 0.1
_HEAD_START = 5.0
_HELD_UP = failure("something else has blocked the worker's event loop", code="loop-blocked")


class StuckLoop:
    def __init__(self, watcher: Watcher, send: Callable[[list[Attempt]], None]) -> None:
        self._watcher = watcher
        self._send = send
        self._patience = _STUCK_AFTER
        # For how long the loop has been blocked, once it counts as stuck.
        self._stuck_for = 0.0
        # The calls that were not blocking it at the last look.
        self._bystanders: set[Call] = set()

    def is_stuck(self, blocked_for: float) -> bool:
        """Call it many times a second."""
        if blocked_for < self._stuck_for:
            # The loop has gone on after all. This program's long blocks must not keep repeating work.
            self._patience, self._stuck_for, self._bystanders = 2 * self._stuck_for, 0.0, set()
        seen = self._watcher.last_seen
        if not seen or blocked_for <= self._patience or loops.get().is_waiting_on(seen.thread):
            return False
        if not self._stuck_for:
            logger.warning("the event loop is stuck, so the jobs that wait for it are given back")
        self._stuck_for = blocked_for
        return True

    def give_back_neighbours(self, calls: list[Call]) -> None:
        unstarted = [call for call in calls if call.is_async and call.attempts[0].stage == "claimed"]
        # Two looks must agree. The loop may have gone on just before one, which then takes the culprit for a bystander.
        earlier, self._bystanders = self._bystanders, set(now := self._watcher.bystanders())
        begun = [call for call in now if call in earlier and not (call.is_taken or _must_not_repeat(call))]
        # Work on a thread goes on, and would overlap the job's next run.
        working = jobs_on_pool_threads() if begun else set()
        for call in [*unstarted, *(call for call in begun if call.attempts[0].id not in working)]:
            if call.queue_worker.drop_often_interrupted(call.attempts):
                self._watcher.cancel_first()
            if taken := [attempt for attempt in call.attempts if attempt.take(_HELD_UP)]:
                self._watcher.cancel_first()
                self._send([attempt for attempt in taken if attempt.hand_over()])

    def drop_repeated_culprit(self, calls: list[Call]) -> None:
        """At a shutdown: let the blocking job's lease expire, if an earlier shutdown has already given it back.

        It may be what causes the restarts. The ledger keeps it away from other jobs only after lost leases.
        """
        for call in set(calls).difference(self._watcher.bystanders()):
            if call.is_async:
                running = [attempt for attempt in call.attempts if attempt.stage == "running"]
                call.queue_worker.forget([attempt for attempt in running if attempt.times_given_back("shut-down")])


def has_timed_out_before(call: Call) -> bool:
    first = call.attempts[0]
    return first.attempts > 1 and first.raw.get("exception", {}).get("code") == "timeout"


async def let_interrupted_go_first(call: Call, calls: list[Call], shutdown: Shutdown) -> None:
    """For a job that has timed out, and so may have blocked the loop.

    The jobs that were given back for that are often claimed together with its retry, which would interrupt them again.
    """
    first = call.attempts[0]
    if first.attempts >= first.raw["maxAttempts"]:
        return  # A last attempt may need all its time.
    end = monotonic() + min((first.deadline - monotonic()) * _HEAD_START_PART, _HEAD_START)
    others = [other for other in calls if other.is_async and not has_timed_out_before(other)]
    # A job that had not begun was only released, so this takes any whose earlier claim used no attempt.
    interrupted = [attempt for other in others for attempt in other.attempts if attempt.fence > attempt.attempts]
    while monotonic() < end and not shutdown.requested and not all(attempt.outcome for attempt in interrupted):
        await asyncio.sleep(0.01)


def _must_not_repeat(call: Call) -> bool:
    """The loop may yet go on, and only then can such a job finish."""
    return any("once" in attempt.plan for attempt in call.attempts)
