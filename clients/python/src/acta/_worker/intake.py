"""Decides when a robot has run out of work, and reports what it leaves."""

from __future__ import annotations

import logging
from collections.abc import Callable

from .._clock import monotonic
from .._errors import ActaError, ApiError
from .._logger import logger
from .._producer import BaseQueue
from .._remainder import Remainder
from .._wire import parse_time
from .attempt import Attempt
from .claims import LONG_POLL
from .queue_worker import QueueWorker

# The server looks up the limits after the claim, so it does not name one that has let go in between. Ready jobs
# without a named limit therefore get a few more short polls. They may also just be paused.
_RECHECKS = 3
_RECHECK_POLL = 0.1


class Intake:
    def __init__(
        self,
        queues: dict[QueueWorker, BaseQueue],
        claim: Callable[[int, float, Callable[[], bool]], list[Attempt]],
        wait: float,
        wait_for_limits: bool,
    ) -> None:
        self.wait = wait
        self._queues = queues
        self._claim = claim
        self._wait_for_limits = wait_for_limits
        self._warned = False
        for queue in queues.values():
            queue._remainder.set(None)

    def claim(self, count: int, stopped: Callable[[], bool] = lambda: False) -> list[Attempt]:
        """Claim for a robot that holds nothing. No items means that its run is over."""
        wait, rechecks, was_limited = self.wait, 0, False
        while not (attempts := self._claim(count, wait, stopped)) and not stopped():
            remainders = [self._read_remainder(queue_worker, stopped) for queue_worker in self._queues]
            held_back = list(filter(_may_be_held_back, remainders)) if self._wait_for_limits else []
            if limited := [remainder for remainder in held_back if remainder.limits]:
                if was_limited and not self._warned:
                    logger.warning("waiting for a limit on %s", limited[0])
                    self._warned = True
                wait, rechecks, was_limited = LONG_POLL, 0, True
            elif held_back and rechecks < _RECHECKS:
                wait, rechecks = _RECHECK_POLL, rechecks + 1
            else:
                self._report(remainders)
                break
        return attempts

    def _report(self, remainders: list[Remainder]) -> None:
        for queue, remainder in zip(self._queues.values(), remainders, strict=True):
            level = logging.INFO if remainder.unfinished == 0 else logging.WARNING
            logger.log(level, "nothing more to claim in %s", remainder)
            queue._remainder.set(remainder)

    def _read_remainder(self, queue_worker: QueueWorker, stopped: Callable[[], bool]) -> Remainder:
        queue, headers = self._queues[queue_worker], queue_worker.empty_claim
        deadline = monotonic() + queue._http.retry_for
        try:
            states = queue._http.request(
                "GET", queue._path, retry_while=lambda: not stopped() and monotonic() < deadline
            )["states"]
        except ActaError as error:
            logger.debug("could not read the counts of %s: %s", queue.name, error)
            states = {} if isinstance(error, ApiError) and error.code == "not-found" else None
        if queue_worker.has_passed_over:  # The claim was not empty, so the headers are an earlier one's.
            return Remainder(queue.name, states, "undecryptable", None, ())
        next_at = parse_time(headers["acta-next-at"]) if "acta-next-at" in headers else None
        reason = headers.get("acta-reason", "unknown")
        limits = tuple(headers.get_list("acta-limit"))
        return Remainder(
            queue.name, states, reason, next_at, limits, queue_worker.other_queues, queue_worker.suspensions
        )


def _may_be_held_back(remainder: Remainder) -> bool:
    if remainder.suspensions and remainder.next_at is None:  # The robot is paused.
        return False
    if remainder.states is None:
        return bool(remainder.limits)
    has_other_cause = remainder.reason in ("queue-paused", "other-names", "undecryptable")
    return not has_other_cause and remainder.states.get("ready", 0) > 0
