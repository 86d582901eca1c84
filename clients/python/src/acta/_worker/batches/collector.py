"""Groups claimed jobs into calls, and fills the batches."""

import threading
import time
from collections.abc import Callable
from datetime import timedelta

from ..._model.errors import BusinessException, Cancelled, LeaseLost
from ..._model.wire import FOREVER
from ..._runtime.clock import monotonic
from ..attempt import Attempt, join_batch
from ..call import Call
from ..handlers import Handlers
from ..queue_workers import QueueWorkers

# The fractions of a job's timeout by which its batch must have begun, and ended.
_BEGIN_BY = 0.1
_END_BY = 0.9
# The fraction at which a filled batch is released, if the server has not yet said whether it may begin.
_ANSWER_BY = 0.2
_TICK = 0.02
# A batch polls, because a long poll would compete with the worker's own, and both together would claim too much.
_FIRST_PAUSE = 0.05
_MAX_PAUSE = 1.0


class Batches:
    def __init__(self, handlers: Handlers, queue_workers: QueueWorkers) -> None:
        self.are_used = handlers.has_batches
        self._handlers = handlers
        self._queue_workers = queue_workers
        # The batches that have room, with the size that their jobs allow.
        self._open: dict[Call, int] = {}
        self._lock = threading.Lock()
        # Held during a batch's claim, so that no other job takes the room that it is claiming for.
        self._claiming = threading.RLock()

    def group(self, attempts: list[Attempt]) -> list[Call]:
        """Return the new calls. A job that has joined an open batch needs none."""
        calls, members = [], []
        for attempt in attempts:
            if (handler := self._handlers.of(attempt)).size:
                members.append(attempt)
            else:
                calls.append(Call(handler, [attempt]))
        if members:
            with self._claiming, self._lock:
                calls.extend(filter(None, map(self._place, members)))
        return calls

    def fill(self, call: Call, wait: float, stopped: Callable[[], bool], admit: Callable[[list[Call]], None]) -> None:
        """Claim for a batch until it is full or must begin. `admit` gets the jobs that need smaller batches."""
        if not (attempts := call.attempts):  # All were held back.
            return
        deadline, pause = attempts[0].received + wait, _FIRST_PAUSE

        def may_wait() -> bool:
            return call in self._open and not (stopped() or monotonic() >= deadline or is_overdue(call))

        try:
            while True:
                if others := self._claim_for(call, stopped):
                    admit(others)
                    return
                if not may_wait():
                    return
                resume_at, pause = monotonic() + pause, min(pause * 2, _MAX_PAUSE)
                while monotonic() < resume_at and may_wait():
                    time.sleep(_TICK)
        finally:
            self.close(call)

    def close(self, call: Call) -> None:
        with self._lock:
            self._open.pop(call, None)

    def remove(self, call: Call, unwanted: set[Attempt]) -> list[Attempt]:
        """Take jobs out of a call that has not started, and return them. No job joins a call that is left empty."""
        with self._lock:
            removed = [attempt for attempt in call.attempts if attempt in unwanted]
            call.attempts = [attempt for attempt in call.attempts if attempt not in unwanted]
            if not call.attempts:
                self._open.pop(call, None)
        return removed

    def _claim_for(self, call: Call, stopped: Callable[[], bool]) -> list[Call]:
        if call not in self._open:
            return []
        with self._claiming:
            room = self._open.get(call, 0) - len(call.attempts)
            if room <= 0 or stopped():
                return []
            return self.group(self._queue_workers.claim_more(call.queue_worker, str(call.name), room, stopped))

    def _place(self, attempt: Attempt) -> Call | None:
        handler = self._handlers.of(attempt)
        size = 1 if "alone" in attempt.plan else max(1, handler.size // attempt.plan.get("batchDivisor", 1))
        for call, allowed in self._open.items():
            if call.handler is handler and call.queue_worker is attempt.holder and len(call.attempts) < size:
                call.attempts.append(attempt)
                self._open[call] = min(allowed, size)
                if len(call.attempts) == self._open[call]:
                    del self._open[call]
                return None
        call = Call(handler, [attempt])
        if size > 1:
            self._open[call] = size
        return call


def is_overdue(call: Call, is_filled: bool = False) -> bool:
    """Whether a batch has waited for as long as its jobs' timeouts allow."""
    return any(attempt.time_until(_ANSWER_BY if is_filled else _BEGIN_BY) <= 0 for attempt in call.attempts)


def prepare(call: Call) -> list[Attempt]:
    """Set a closed batch's deadline, and remove the jobs that must not run. Returns those, now with outcomes."""
    for attempt in call.attempts:
        try:
            attempt.check()
            attempt.refuse_repeat()
        except (LeaseLost, Cancelled, BusinessException) as reason:
            attempt.conclude(reason)
    removed = [attempt for attempt in call.attempts if attempt.outcome]
    call.attempts = [attempt for attempt in call.attempts if not attempt.outcome]
    join_batch(call.attempts)
    if call.is_shared and (left := min(attempt.time_until(_END_BY) for attempt in call.attempts)) != FOREVER:
        for attempt in call.attempts:
            attempt.timeout_at = attempt.now() + timedelta(seconds=left)
    return removed
