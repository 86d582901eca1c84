"""One logical claim, which may be sent several times."""

import uuid
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import TypeVar

import httpx

from .._clock import monotonic
from .._errors import Unavailable

T = TypeVar("T")

# Windows cannot interrupt a blocked read, so the length of a long poll bounds the time that a shutdown takes.
LONG_POLL = 2.0
# A run whose wait is over ends once it has passed one job over this often, without finding any that it can run.
_MAX_PASSES = 20


class Claim:
    """Its idempotency key makes the server answer a repeat with the items that it claimed the first time."""

    def __init__(self, count: int, retry_while: Callable[[], bool], names: list[str] | None = None) -> None:
        # In place of the queue worker's.
        self.names = names
        self.count = count
        self.headers = {"Idempotency-Key": uuid.uuid4().hex, "Acta-Reports-Timeouts": "true"}
        self.retry_while = retry_while
        # The ids of the jobs that it took and this robot cannot run. Others may be ready behind those.
        self.passed_over: list[str] = []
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


def poll(
    send: Callable[[Claim, float], list[T]],
    count: int,
    wait: float,
    retry_for: float,
    stopped: Callable[[], bool],
) -> list[T]:
    """Send long polls until one has items. Returns none at an empty claim after `wait` seconds, or once `stopped`."""
    deadline, answered_at = monotonic() + wait, 0.0
    passes: Counter[str] = Counter()

    def should_retry() -> bool:
        return not stopped() and monotonic() < max(deadline, answered_at) + retry_for

    while not stopped():
        claim = Claim(count, should_retry)
        poll_wait = min(max(deadline - monotonic(), 0), LONG_POLL)
        try:
            if items := send(claim, poll_wait):
                return items
        except Unavailable:
            if not stopped():
                raise
        if (answered_at := monotonic()) >= deadline:
            passes.update(claim.passed_over)
            if not claim.passed_over or any(passes[job] >= _MAX_PASSES for job in claim.passed_over):
                break
    return []
