"""One logical claim, which may be sent several times."""

import uuid
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from email.utils import parsedate_to_datetime

import httpx

from ._clock import monotonic


class Claim:
    """Its idempotency key makes the server answer a repeat with the items that it claimed the first time."""

    def __init__(self, count: int, retry_while: Callable[[], bool]) -> None:
        self.count = count
        self.headers = {"Idempotency-Key": uuid.uuid4().hex}
        self._retry_while = retry_while
        self._first_sent = monotonic()
        self._repeated = False

    def should_retry(self) -> bool:
        self._repeated = True
        return self._retry_while()

    def age(self, claimed_at: datetime, response: httpx.Response) -> float:
        """At most how many seconds lie between an item's claim and the repeat that renewed its lease."""
        if not self._repeated:
            return 0.0
        age = monotonic() - self._first_sent
        with suppress(KeyError, TypeError, ValueError):
            # The header is rounded down to a second.
            age = min(age, (parsedate_to_datetime(response.headers["date"]) - claimed_at).total_seconds() + 1)
        return max(age, 0.0)
