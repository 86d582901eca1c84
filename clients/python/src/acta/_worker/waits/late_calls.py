"""Finds the calls and waits that something outside Acta has caused while other calls were open.

Such a call is late. Its cause may be the handler's own timer, to which the open calls have then lost a race.
"""

import asyncio
from dataclasses import dataclass
from typing import Any

from ..._runtime.clock import monotonic
from .history import History, Scope

# A loop is quiet after this many turns in which no call has begun or returned.
_QUIET_TURNS = 8
# Or at its first turn after this time, because a timer can end within fewer turns if other jobs block the loop.
_QUIET_SECONDS = 0.01


@dataclass(eq=False)
class Racer:
    """A step or a spawn that the handler's own task or thread does not await directly."""

    scope: Scope
    began: float
    is_on_loop: bool
    # How often the loop had been quiet when it began.
    quiets: int
    # Set once it is known that this run performs the call.
    id: str | None = None


class Lateness:
    """The calls that were open when a call or a wait began."""

    def __init__(self, racers: list[Racer]) -> None:
        self._racers = racers
        self._began = monotonic()

    def note(self) -> dict[str, Any] | None:
        if not (losers := [racer for racer in self._racers if racer.id]):
            return None
        longest = self._began - min(racer.began for racer in losers)
        return {"open": [racer.id for racer in losers], "afterMs": round(longest * 1000)}


class LateCalls:
    def __init__(self) -> None:
        # By their keys among the running operations.
        self._open: dict[object, Racer] = {}
        self._has_recent_return = False
        self._countdown = 0
        self._quiets = 0
        # When the first call began or returned since the loop was last quiet.
        self._busy_since: float | None = None

    def open(self, key: object, scope: Scope, began: float) -> None:
        self._open.setdefault(key, Racer(scope, began, bool(asyncio._get_running_loop()), self._quiets))
        self._await_quiet()

    def note_performed(self, key: object, call_id: str) -> None:
        if racer := self._open.get(key):
            racer.id = call_id

    def close(self, key: object) -> None:
        self._open.pop(key, None)

    def note_return(self) -> None:
        """A call or a wait has its outcome, which explains what begins next. A cancellation explains nothing."""
        if self._open and asyncio._get_running_loop():
            self._has_recent_return = True
            self._await_quiet()

    def lateness(self, scope: Scope, history: History) -> Lateness | None:
        """For a call or a wait that begins now."""
        if not (oldest_first := list(self._open.values())):
            return None
        is_owner = history.is_owner
        # This spares each branch of a wide `gather` the search.
        if not is_owner and not self._is_overtaken(oldest_first[0]):
            return None
        racers = [
            racer
            for racer in oldest_first
            if racer.scope is scope and (self._is_overtaken(racer) if racer.is_on_loop else is_owner)
        ]
        return Lateness(racers) if racers else None

    def _is_overtaken(self, racer: Racer) -> bool:
        """Whether the loop has been quiet since it began, and no return explains what begins now."""
        return racer.quiets < self._quiets and not self._has_recent_return

    def _await_quiet(self) -> None:
        if loop := asyncio._get_running_loop():
            self._countdown += 1
            self._busy_since = self._busy_since or monotonic()
            loop.call_soon(self._count_down, self._countdown, _QUIET_TURNS)

    def _count_down(self, countdown: int, turns: int) -> None:
        if countdown != self._countdown:
            return
        if turns and self._busy_since and monotonic() - self._busy_since < _QUIET_SECONDS:
            asyncio.get_running_loop().call_soon(self._count_down, countdown, turns - 1)
            return
        self._has_recent_return, self._busy_since = False, None
        self._quiets += 1
