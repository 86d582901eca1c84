"""Holds a job's limit for all workers, and snoozes the job for as long."""

from datetime import datetime, timedelta

from ..._model.errors import ApiError, LeaseLost, Suspend
from ..._model.wire import Duration, fields, parse_time, seconds, timestamp, utc_text
from ..._runtime.logger import logger
from ..attempt import Attempt
from . import misuse


class Held(Suspend):
    """Ends the run of a job whose limit is held. The job cannot succeed any more, even if this is caught."""

    def __init__(self, attempt: Attempt, until: datetime, limit: str | None) -> None:
        super().__init__(attempt.leave().choose_outcome)
        attempt.pending.has_halted = True
        self._until = until
        self._limit = limit

    def extend_to(self, attempts: list[Attempt]) -> None:
        """Hold the limit for the other jobs of a batch too, which may be in other partitions."""
        for attempt in attempts:
            if not attempt.is_halted_or_settled:
                try:
                    hold(attempt, self._until, self._limit, warns=False)
                except LeaseLost:
                    continue
                attempt.leave()


def hold(attempt: Attempt, until: datetime | Duration, limit: str | None, warns: bool = True) -> datetime:
    """Return the end of the hold, for which the job then has a pending wait."""
    with misuse.Guard(attempt):
        body = {"until" if isinstance(until, datetime) else "duration": timestamp("until", until)}
    try:
        end = parse_time(attempt.report("hold", **body, **fields({"limit": limit})).json()["until"])
    except ApiError as error:
        if error.code != "refused":
            raise
        if warns:
            logger.warning("%s waits, but holds no limit: %s", attempt.id, error)
        end = until if isinstance(until, datetime) else attempt.now() + timedelta(seconds=seconds("until", until))
    attempt.pending.add(Held, {"until": utc_text(end)})
    attempt.pending.is_held = True
    return end
