"""What the server says about a queue in which a claim has found nothing."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from .._model.remainder import Remainder
from .._model.wire import parse_time

# What a claim can ask to have explained. Each costs round trips to the database. "remainder" adds `next` and `states`
# to the reasons.
Explain = Literal["reasons", "remainder"]


@dataclass(frozen=True)
class Verdict:
    """The defaults stand for an answer without a verdict."""

    reason: str = "unknown"
    next: str = "finish"
    states: dict[str, int] | None = None
    next_at: datetime | None = None
    limits: tuple[str, ...] = ()
    other_queues: tuple[str, ...] = ()
    suspensions: tuple[str, ...] = ()

    @classmethod
    def parse(cls, raw: dict[str, Any]) -> "Verdict":
        return cls(
            reason=raw["reason"],
            next=raw.get("next", "finish"),
            states=raw.get("states"),
            next_at=parse_time(raw["nextAt"]) if "nextAt" in raw else None,
            limits=tuple(raw["limits"]),
            other_queues=tuple(raw["otherQueues"]),
            suspensions=tuple(raw["suspensions"]),
        )

    def remainder_of(self, queue: str) -> Remainder:
        return Remainder(
            queue, self.states, self.reason, self.next_at, self.limits, self.other_queues, self.suspensions
        )
