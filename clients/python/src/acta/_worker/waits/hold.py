"""Holds a job's limit for all workers, and snoozes the job for as long."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from ..._errors import ApiError, LeaseLost, explain_missing_route
from ..._http import logger
from ..._wire import Duration, fields, parse_time, seconds, timestamp, to_ms
from ..outcome import Suspend
from .pending import Pending

if TYPE_CHECKING:
    from ..item import Item


class Held(Suspend):
    """Ends the run of a job whose limit is held. The job cannot succeed any more, even if this is caught."""

    def __init__(self, item: Item, until: datetime, limit: str | None) -> None:
        super().__init__(item._pending.leave(item).choose_outcome)
        item._pending.has_halted = True
        self._until = until
        self._limit = limit

    def extend_to(self, items: list[Item]) -> None:
        """For the rest of a batch, whose jobs may be in other partitions."""
        for item in items:
            if item._outcome is None and not item._pending.has_halted:
                try:
                    hold(item, self._until, self._limit, warns=False)
                except LeaseLost:
                    continue
                item._pending.leave(item)


def hold(item: Item, until: datetime | Duration, limit: str | None, warns: bool = True) -> datetime:
    """Return the end of the hold, for which the job then has a pending wait."""
    body = {"until" if isinstance(until, datetime) else "duration": timestamp("until", until)}
    try:
        end = parse_time(item._report("hold", **body, **fields({"limit": limit})).json()["until"])
    except ApiError as error:
        explain_missing_route(error, "hold_limit")
        if error.code != "refused":
            raise
        if warns:
            logger.warning("%s waits, but holds no limit: %s", item.id, error)
        end = until if isinstance(until, datetime) else item._now() + timedelta(seconds=seconds("until", until))
    item._pending.add(item, Held, Pending(None, to_ms(end)))
    item._pending.is_held = True
    return end
