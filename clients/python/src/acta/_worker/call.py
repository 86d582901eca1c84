"""One call of a handler, with one job or a batch. It takes one slot of a worker."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any

from .._errors import ActaError, AttemptTimedOut, Cancelled
from .._http import logger
from .item import Item
from .outcome import RELEASE, TIMED_OUT, Outcome, Suspend, from_exception, give_back, is_outage, ungroup

if TYPE_CHECKING:
    from .handlers import Registration


class Call:
    def __init__(self, handler: Registration, items: list[Item]) -> None:
        self.handler = handler
        self.items = items
        self.queue_worker = items[0]._queue_worker
        self.name = items[0].name
        self.is_async = handler.is_async(items[0])
        # Of a batch handler: an output or an exception for each job.
        self.output: Any = None
        # The same as the handler gave it, before any hook.
        self._results: tuple[Any, ...] = ()
        self._is_concluded = False
        self._lock = threading.Lock()

    def __str__(self) -> str:
        first = self.items[0].id
        return f"the batch of {first} and {len(self.items) - 1} more" if self.is_shared else first

    @property
    def is_shared(self) -> bool:
        """Whether it has several jobs, so that none can be blamed for its failure."""
        return len(self.items) > 1

    @property
    def has_timed_out(self) -> bool:
        """The jobs of a batch have one deadline."""
        return self.items[0]._time_left() == 0

    def reason_to_stop(self) -> ActaError | None:
        """A batch goes on while any of its jobs is wanted."""
        if self.has_timed_out:
            return AttemptTimedOut(f"{self} has timed out")
        return self.items[0]._reason_to_stop() if all(item._reason_to_stop() for item in self.items) else None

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
            elif not (unsettled := [item for item in self.items if item._outcome is None]):
                if not all(item.lost for item in self.items):
                    logger.error("the handler raised after it had settled %s", self, exc_info=error)
            elif self.is_shared:
                self._conclude_together(unsettled, ungroup(error))
            else:
                unsettled[0]._conclude(error)
            self.output, self._results = None, ()

    def stop(self, reason: ActaError) -> None:
        """Conclude without the handler, which has been killed or does not end."""
        if any(item._outcome is None for item in self.items):
            self.conclude(reason)

    def release(self) -> None:
        for item in self.items:
            item._outcome = item._outcome or RELEASE

    def take_unsent(self) -> list[Item]:
        """The jobs whose outcomes the caller must send."""
        with self._lock:
            unsent = [item for item in self.items if not item._is_sent]
            for item in unsent:
                item._is_sent = True
        return unsent

    def _checked_results(self, output: Any, source: str) -> list[Any]:
        if output is None:
            return [item.output for item in self.items]
        if isinstance(output, list | tuple) and len(output) == len(self.items):
            return list(output)
        found = f"{len(output)} results" if isinstance(output, list | tuple) else f"a {type(output).__name__}"
        raise ActaError(
            f"{source} for {self.name} returned {found} for {len(self.items)} jobs; "
            "return a list with an output or an exception for each job, or None if all have succeeded"
        )

    def _conclude_each(self) -> None:
        for item, result in zip(self.items, self.output or [None], strict=True):
            if item._outcome is not None:
                continue
            if isinstance(result, BaseException):
                item._conclude(result)
            else:
                item.output = item.output if result is None else result
                item._conclude(None)

    def _conclude_together(self, items: list[Item], error: BaseException) -> None:
        is_stop = items[0]._is_shutdown(error) or items[0]._is_interruption(error)
        is_failure = not (is_stop or is_outage(error) or isinstance(error, Suspend))
        if is_failure:
            logger.warning("%s failed, so its jobs will run in smaller batches", self, exc_info=error)
            if type(error) is Cancelled:  # It is that of one job.
                error = ActaError(f"its batch was interrupted: {error}")
        shared = self._shared_outcome(error)
        for item in items:
            if item.cancel_requested:
                item._conclude(Cancelled())
            elif item._pending.is_leaving:
                item._conclude(item._pending.leave(item))
            elif isinstance(error, Suspend):
                item._outcome = RELEASE
            elif is_stop or not item.raw["retryable"]:
                item._conclude(error)
            else:
                item._outcome = shared

    def _shared_outcome(self, error: BaseException) -> Outcome:
        if isinstance(error, AttemptTimedOut):
            cause, has_waited = TIMED_OUT, any(item._contact.has_waited for item in self.items)
        else:
            cause, has_waited = from_exception(error), is_outage(error)
        return give_back("outage" if has_waited else "batch-failed", cause)
