"""Claims until the server says that a robot has run out of work, and reports what it leaves."""

import logging
from collections.abc import Callable

from .._producing.producer import BaseQueue
from .._runtime.logger import logger
from .attempt import Attempt
from .claims import LONG_POLL, Explain, Verdict
from .queue_worker import QueueWorker


class Intake:
    def __init__(
        self,
        queues: dict[QueueWorker, BaseQueue],
        claim: Callable[[int, float, Callable[[], bool], Explain], list[Attempt]],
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
        wait, was_limited = self.wait, False
        while not (attempts := self._claim(count, wait, stopped, "remainder")) and not stopped():
            verdicts = {queue: queue_worker.take_verdict() for queue_worker, queue in self._queues.items()}
            limited = [queue for queue, verdict in verdicts.items() if verdict.next == "wait"]
            if any(verdict.next == "claim" for verdict in verdicts.values()):
                wait = 0
            elif limited and self._wait_for_limits:
                if was_limited and not self._warned:
                    logger.warning("waiting for a limit on %s", verdicts[limited[0]].remainder_of(limited[0].name))
                    self._warned = True
                wait, was_limited = LONG_POLL, True
            else:
                _report(verdicts)
                break
        return attempts


def _report(verdicts: dict[BaseQueue, Verdict]) -> None:
    for queue, verdict in verdicts.items():
        remainder = verdict.remainder_of(queue.name)
        level = logging.INFO if remainder.unfinished == 0 else logging.WARNING
        logger.log(level, "nothing more to claim in %s", remainder)
        queue._remainder.set(remainder)
