"""The queues that a worker was given."""

from collections.abc import Mapping, Sequence
from typing import Any

from .._items.new_items import TASK_QUEUE
from .._model.wire import queue_path
from .._producing.producer import BaseQueue

FAILURE_SUFFIX = ".on-failure"

# The keys are queues. A mapping's key type is invariant, so `BaseQueue` would refuse a dict of `Queue`.
Queues = BaseQueue | Sequence[BaseQueue] | Mapping[Any, int]

_MAX_QUEUES = 100
_MAX_WEIGHT = 1_000


class Served:
    def __init__(self, given: Queues) -> None:
        queues: list[Any] = list(given) if isinstance(given, list | tuple | Mapping) else [given]
        if not 1 <= len(queues) <= _MAX_QUEUES:
            raise ValueError(f"a worker takes 1 to {_MAX_QUEUES} queues, not {len(queues)}")
        self.first: BaseQueue = queues[0]
        # The weight is None for queues in strict order.
        self.weights: dict[BaseQueue, int | None] = {}
        for queue in queues:
            self._check_new(queue)
            self.weights[queue] = _checked_weight(queue, given[queue]) if isinstance(given, Mapping) else None

    def __str__(self) -> str:
        return ", ".join(self._names)

    def at_start(self) -> "Served":
        """The queues of a run that starts now. A subclass may have found more since the worker was made."""
        return self

    def choose(self, queue: BaseQueue | None) -> BaseQueue:
        """The queue of a task."""
        if queue is None and len(self.weights) == 1:
            return self.first
        if not isinstance(queue, BaseQueue) or queue.name not in self._names:
            raise ValueError(f"a task needs one of its worker's queues ({self}): @worker.task(queue=client.queue(...))")
        return queue

    def path_for(self, method: str, queue: BaseQueue | None, item: object = None) -> str:
        """The queue of a declaration, which a worker's `method` makes.

        Any queue of the worker's client will do, because a Django worker may not know all its own yet.
        """
        if queue is None and isinstance(item, dict) and TASK_QUEUE in item:
            return queue_path(item[TASK_QUEUE])
        if queue is None and len(self.weights) == 1:
            return self.first._path
        if isinstance(queue, BaseQueue) and (queue._http is self.first._http or queue.name in self._names):
            return queue._path
        what = "a schedule needs a task's item, or" if method == "schedule" else f"`{method}` needs"
        raise ValueError(f"{what} one of its worker's queues ({self}): worker.{method}(..., queue=client.queue(...))")

    def check_failure_queues(self) -> None:
        if len(self.weights) > _MAX_QUEUES // 2:
            raise ValueError(f"a worker with on-failure handlers takes up to {_MAX_QUEUES // 2} queues")
        for name in self._names:
            if name.endswith(FAILURE_SUFFIX):
                raise ValueError(f"on_failure finds {name} itself; give the worker {name.removesuffix(FAILURE_SUFFIX)}")

    @property
    def _names(self) -> list[str]:
        return [queue.name for queue in self.weights]

    def _check_new(self, queue: object) -> None:
        if not isinstance(queue, BaseQueue):
            raise TypeError(f"a worker takes client.queue(...), a list of those or a dict with weights, not {queue!r}")
        if queue._http is not self.first._http:
            raise ValueError(f"{queue.name} and {self.first.name} have different clients; get both from one")
        if queue.name in self._names:
            raise ValueError(f"the worker has {queue.name} twice; to favour it, pass a dict with weights")


def _checked_weight(queue: BaseQueue, weight: object) -> int:
    if type(weight) is not int or not 1 <= weight <= _MAX_WEIGHT:
        raise ValueError(f"the weight of {queue.name} must be an integer from 1 to {_MAX_WEIGHT}, not {weight!r}")
    return weight
