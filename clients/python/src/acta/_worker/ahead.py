"""Keeps the jobs that a worker has claimed ahead from starting once a claim would no longer take them."""

import threading
from collections.abc import Callable, Collection, Iterable

from .._runtime.clock import monotonic
from .attempt import Attempt
from .outcome import may_stop_claims

CLAIMS_AHEAD = {"Acta-Claims-Ahead": "true"}

_TICK = 0.05


class Ahead:
    """All queues of a worker have the same one, because they may share limits.

    Each of `rechecks` requests a queue's heartbeat. `on_answer` starts or releases the waiting jobs.
    """

    def __init__(self, rechecks: list[Callable[[], None]], on_answer: Callable[[], None]) -> None:
        self.rechecked_at = 0.0
        self._rechecks = rechecks
        self._on_answer = on_answer
        self._lock = threading.Condition()
        # An attempt stands for its settle, and any other object for a heartbeat.
        self._awaited: set[object] = set()
        self._held_back: set[Attempt] = set()

    @property
    def awaits_answer(self) -> bool:
        return bool(self._awaited)

    def wait(self, gives_up: Callable[[], bool]) -> bool:
        """Wait for the settles that are under way, and then for the heartbeats that those have asked for.

        Later requests do not count, because jobs that keep failing would never leave a gap.
        """
        return self._wait_for_current(gives_up) and self._wait_for_current(gives_up)

    def expect(self, request: object) -> None:
        with self._lock:
            self._awaited.add(request)

    def expect_settle(self, attempts: Iterable[Attempt]) -> None:
        for attempt in attempts:
            if may_stop_claims(attempt.outcome):
                self.expect(attempt)

    def end(self, requests: Collection[object]) -> None:
        """These requests were answered, or have failed."""
        with self._lock:
            if self._awaited.isdisjoint(requests):
                return
            self._awaited.difference_update(requests)
            self._lock.notify_all()
        self._on_answer()

    def recheck(self) -> None:
        """Start nothing until heartbeats have said which jobs are held back."""
        self.rechecked_at = monotonic()
        for recheck in self._rechecks:
            recheck()

    def hold_back(self, attempts: list[Attempt]) -> None:
        if attempts:
            with self._lock:
                self._held_back.update(attempts)
            self._on_answer()

    def held_back(self) -> set[Attempt]:
        """Those that have neither started nor been released."""
        with self._lock:
            self._held_back = {attempt for attempt in self._held_back if attempt.stage == "claimed"}
            return self._held_back.copy()

    def _wait_for_current(self, gives_up: Callable[[], bool]) -> bool:
        with self._lock:
            current = self._awaited.copy()
            while not current.isdisjoint(self._awaited):
                if gives_up():
                    return False
                self._lock.wait(_TICK)
        return True
