"""The order in which a worker tries its queues."""

import threading
from collections.abc import Mapping, Sequence

from .._runtime.clock import monotonic
from .queue_worker import QueueWorker

_FAILURE_INTERVAL = 1.0


class Order:
    """Stride scheduling: a start moves its queue's pass on by the inverse of its weight, and the lowest pass is first.

    Queues without weights never move. Failure queues are first once a second and while they have jobs, else last.
    """

    def __init__(self, weights: Mapping[QueueWorker, int | None], failure_queues: Sequence[QueueWorker]) -> None:
        self._weights = weights
        self._passes = dict.fromkeys(weights, 0.0)
        self._failure_queues = list(failure_queues)
        self._failures_due_at = 0.0
        self._lock = threading.Lock()

    def current(self) -> list[QueueWorker]:
        with self._lock:
            queues = sorted(self._passes, key=self._passes.__getitem__)
        if monotonic() >= self._failures_due_at:
            return self._failure_queues + queues
        return queues + self._failure_queues

    def note_empty(self, queues: Sequence[QueueWorker]) -> None:
        if self._failure_queues and self._failure_queues[-1] in queues:
            self._failures_due_at = monotonic() + _FAILURE_INTERVAL

    def note_starts(self, queue: QueueWorker, count: int, empty: Sequence[QueueWorker] = ()) -> None:
        """`empty` has the queues that were tried before `queue`. They cannot save up their share for later."""
        self.note_empty(empty)
        if queue not in self._weights:
            self._failures_due_at = 0.0
        elif weight := self._weights[queue]:
            with self._lock:
                for other in self._passes.keys() & empty:
                    self._passes[other] = max(self._passes[other], self._passes[queue])
                self._passes[queue] += count / weight
