"""One call of a handler, with one job or a batch. It takes one slot of a worker."""

import inspect
import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from .._model.errors import ActaError, AttemptTimedOut, Cancelled, LeaseLost, Suspend, ungroup
from .._model.job import Job
from .._runtime.logger import logger
from .attempt import Attempt
from .facts import origin_of
from .item import Item
from .outcome import RELEASE, STOPPED, abridged, from_exception
from .queue_worker import queue_worker_of


@dataclass(eq=False)
class Registration:
    function: Callable[[Any], Any]
    # Of a batch. A handler of single jobs has 0.
    size: int = 0
    wait: float = 0
    # Whether it is a task that allows no retry.
    once: bool = False

    def forbids_retry(self, job: Job) -> bool:
        return self.once

    def is_async(self, job: Job) -> bool:
        return self.is_coroutine_function

    def obstacle(self, job: Job) -> str | None:
        """Why this worker cannot run the job, although another may."""
        return None

    @cached_property
    def is_coroutine_function(self) -> bool:
        return inspect.iscoroutinefunction(self.function)


class Call:
    def __init__(self, handler: Registration, attempts: list[Attempt]) -> None:
        self.handler = handler
        self.attempts = attempts
        # What the handler gets, once the call has begun.
        self.items: list[Item] = []
        self.queue_worker = queue_worker_of(attempts[0])
        self.name = attempts[0].name
        self.is_async = handler.is_async(attempts[0])
        # For a batch handler: an output or an exception for each job.
        self.output: Any = None
        # The same as the handler gave it, before any hook.
        self._results: tuple[Any, ...] = ()
        self._is_concluded = False
        self._lock = threading.Lock()

    def __str__(self) -> str:
        first = self.attempts[0].id
        return f"the batch of {first} and {len(self.attempts) - 1} more" if self.is_shared else first

    @property
    def is_shared(self) -> bool:
        """Whether it has several jobs, so that none can be blamed for its failure."""
        return len(self.attempts) > 1

    @property
    def has_timed_out(self) -> bool:
        """The jobs of a batch have one deadline."""
        return self.attempts[0].time_left() == 0

    @property
    def is_lost(self) -> bool:
        """Whether the ledger has taken away every job that the handler has not settled itself."""
        return any(attempt.lost for attempt in self.attempts) and all(
            attempt.lost or attempt.is_settled for attempt in self.attempts
        )

    @property
    def is_taken(self) -> bool:
        """Whether the worker has concluded all its jobs without waiting for the handler."""
        return all(attempt.is_taken for attempt in self.attempts)

    def reason_to_stop(self) -> ActaError | None:
        """A batch goes on while any of its jobs is wanted."""
        if self.has_timed_out:
            return AttemptTimedOut(f"{self} has timed out")
        if self.is_lost:
            return LeaseLost(f"{self} no longer belongs to this robot")
        return self.attempts[0].reason_to_stop() if all(attempt.reason_to_stop() for attempt in self.attempts) else None

    def begin(self) -> None:
        for attempt in self.attempts:
            attempt.start()
        if self.is_taken and (reason := self.reason_to_stop()):
            raise reason
        self.items = [Item(attempt) for attempt in self.attempts]

    def note_block(self, seconds: float) -> None:
        """Something else has kept the event loop or the GIL from the handler."""
        for attempt in self.attempts:
            attempt.blocked += seconds

    def accept(self, output: Any) -> None:
        """Take what the handler has returned."""
        if not self.handler.size:
            if output is not None:
                self.items[0].output = output
        else:
            self.output = self._checked_results(output, "the batch handler")
            self._results = tuple(self.output)

    def accept_from_hooks(self) -> None:
        """A hook that maps every result of a batch, as to compress it, must not turn a failure into an output."""
        self.output = output = self._checked_results(self.output, "a handle_batch hook")
        for index, result in enumerate(self._results):
            if isinstance(result, BaseException) and not isinstance(output[index], BaseException):
                output[index] = result

    def conclude(self, error: BaseException | None) -> None:
        """Give an outcome to each job that the handler has not settled. Only the first conclusion counts."""
        with self._lock:
            if self._is_concluded:
                return
            self._is_concluded = True
            if error is None:
                self._conclude_each()
            elif not (unsettled := [attempt for attempt in self.attempts if attempt.outcome is None]):
                if not all(attempt.is_gone for attempt in self.attempts):
                    logger.error("the handler raised after it had settled %s", self, exc_info=error)
            elif self.is_shared:
                self._conclude_together(unsettled, ungroup(error))
            else:
                unsettled[0].conclude(error)
            self.output, self._results = None, ()

    def stop(self, reason: ActaError) -> None:
        """Conclude without the handler, which has been killed or does not end."""
        if any(attempt.outcome is None for attempt in self.attempts):
            self.conclude(reason)

    def release(self) -> None:
        for attempt in self.attempts:
            attempt.end_with(RELEASE)

    def take_unsent(self) -> list[Attempt]:
        """The jobs whose outcomes the caller must send."""
        return [attempt for attempt in self.attempts if attempt.hand_over()]

    def _checked_results(self, output: Any, source: str) -> list[Any]:
        if output is None:
            return [item.output for item in self.items]
        if isinstance(output, list | tuple) and len(output) == len(self.attempts):
            return list(output)
        found = f"{len(output)} results" if isinstance(output, list | tuple) else f"a {type(output).__name__}"
        raise ActaError(
            f"{source} for {self.name} returned {found} for {len(self.attempts)} jobs; "
            "return a list with an output or an exception for each job, or None if all have succeeded"
        )

    def _conclude_each(self) -> None:
        for attempt, item, result in zip(self.attempts, self.items, self.output or [None], strict=True):
            if attempt.outcome is not None:
                continue
            if isinstance(result, BaseException):
                attempt.conclude(result)
            else:
                item.output = item.output if result is None else result
                attempt.conclude(None, item.output)

    def _conclude_together(self, attempts: list[Attempt], error: BaseException) -> None:
        cause, origin = attempts[0].stop_behind(error), origin_of(error)
        has_failed = cause in (None, "timeout") and origin is None and not isinstance(error, Suspend)
        if has_failed and attempts[0].stage == "running":
            logger.warning("%s failed, so its jobs will run in smaller batches", self, exc_info=error)
        if cause is None and isinstance(error, Cancelled):  # It is that of one job.
            error = ActaError(f"its batch was interrupted: {error}")
        shared = STOPPED if cause else abridged(from_exception(error))
        for attempt in attempts:
            if attempt.cancel_requested:
                attempt.conclude(Cancelled())
            elif attempt.ending or (cause is None and attempt.is_to_blame_for(error)):
                attempt.conclude(error)
            elif attempt.pending.is_leaving:
                attempt.conclude(attempt.leave())
            elif isinstance(error, Suspend):
                attempt.end_with(RELEASE)
            elif "once" in attempt.plan:  # It will keep its failure, so it needs the details.
                attempt.conclude(error, is_shared=True)
            else:
                if cause:
                    attempt.ask_to_stop(cause)
                attempt.end_with(attempt.with_facts(shared, origin, is_shared=True))
