"""One logical claim, which may be sent several times."""

import uuid
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import TypeVar

import httpx

from ._clock import monotonic
from ._errors import Unavailable

T = TypeVar("T")

# Windows cannot interrupt a blocked read, so the length of a long poll bounds the time that a shutdown takes.
LONG_POLL = 2.0
# A claim that takes this many seconds has waited for the server.
_OUTAGE = 60.0
# Without a limit, a steady flood of jobs that cannot be decrypted would be postponed ever further.
_MAX_STALL = 3600.0


class Claim:
    """Its idempotency key makes the server answer a repeat with the items that it claimed the first time."""

    def __init__(self, count: int, retry_while: Callable[[], bool], names: list[str] | None = None) -> None:
        # In place of the session's.
        self.names = names
        self.count = count
        self.headers = {"Idempotency-Key": uuid.uuid4().hex}
        self.retry_while = retry_while
        # Whether it took items that could not be decrypted. Others may be ready behind those.
        self.had_unreadable = False
        self._first_sent = monotonic()
        self._repeated = False

    def should_retry(self) -> bool:
        self._repeated = True
        return self.retry_while()

    def age(self, claimed_at: datetime, response: httpx.Response) -> float:
        """At most how many seconds lie between an item's claim and the repeat that renewed its lease."""
        if not self._repeated:
            return 0.0
        age = monotonic() - self._first_sent
        with suppress(KeyError, TypeError, ValueError):
            # The header is rounded down to a second.
            age = min(age, (parsedate_to_datetime(response.headers["date"]) - claimed_at).total_seconds() + 1)
        return max(age, 0.0)


class Stall:
    """The time that a robot has spent only giving back jobs whose key it lacks, less the time spent otherwise.

    It is added to their delays. They then return half as fast as the robot gives them back, so it reaches the jobs
    behind them.
    """

    def __init__(self) -> None:
        self._ends_at = 0.0

    @property
    def seconds(self) -> float:
        return max(self._ends_at - monotonic(), 0.0)

    def add_time_since(self, start: float) -> None:
        if (passed := monotonic() - start) < _OUTAGE:
            self._ends_at = min(max(self._ends_at, start) + 2 * passed, monotonic() + _MAX_STALL)


def poll(
    send: Callable[[Claim, float], list[T]],
    count: int,
    wait: float,
    retry_for: float,
    stopped: Callable[[], bool],
    stall: Stall,
) -> list[T]:
    """Send long polls until one has items. Returns none after `wait` seconds and any stall, or once `stopped`."""
    deadline, answered_at, is_stalled = monotonic() + wait, 0.0, False

    def should_retry() -> bool:
        return not stopped() and monotonic() < max(deadline, answered_at) + retry_for

    while not stopped():
        claim, start = Claim(count, should_retry), monotonic()
        # Only a claim that does not wait tells a backlog from a trickle.
        poll_wait = 0 if is_stalled else min(max(deadline - start, 0), LONG_POLL)
        try:
            if items := send(claim, poll_wait):
                return items
        except Unavailable:
            if not stopped():
                raise
        is_stalled = claim.had_unreadable
        if is_stalled:
            answered_at = monotonic()
            if poll_wait == 0:
                stall.add_time_since(start)
        if monotonic() >= deadline + (_MAX_STALL if is_stalled else 0):
            break
    return []
