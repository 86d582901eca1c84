"""The waits of a run that are not over, and the one outcome that serves them all."""

from __future__ import annotations

from typing import NamedTuple

from ..._wire import format_ms
from ..outcome import Outcome

CHILDREN_SIGNAL = "acta.children"
_ANY_SIGNAL = "acta.signals"
_CHILDREN_OR_ANY_SIGNAL = "acta.children.signals"
RESERVED_SIGNALS = (CHILDREN_SIGNAL, "acta.dependencies", _ANY_SIGNAL, _CHILDREN_OR_ANY_SIGNAL)


class Pending(NamedTuple):
    """A sleep has no signal, and a wait for children has `CHILDREN_SIGNAL`."""

    signal: str | None
    until_ms: int | None


class PendingWaits:
    def __init__(self) -> None:
        # Whether the waits of an async handler have ended its run, even if it has caught their exceptions.
        self.has_halted = False
        self.is_leaving = False
        # Whether one of the waits is for a limit that the job holds.
        self.is_held = False
        self._fixed_outcome: Outcome | None = None
        self._waits: dict[object, Pending] = {}
        self._abandoned: set[object] = set()

    @property
    def needs_any_signal(self) -> bool:
        """Whether the outcome depends on the ledger's ability to wait for any signal."""
        return len(self._waits) > 1 and bool(_for_signals(list(self._waits.values())))

    def add(self, key: object, wait: Pending) -> None:
        self._waits[key] = wait

    def abandon(self, key: object) -> None:
        """Forget a cancelled wait, unless the cause is another wait's exception, as in a task group."""
        if not self.is_leaving:
            self._abandoned.add(key)

    def is_abandoned(self, key: object) -> bool:
        return key in self._abandoned

    def halt(self, outcome: Outcome) -> None:
        """For a run that cannot go on in any branch."""
        self._fixed_outcome = outcome
        self.has_halted = True

    def outcome(self, now_ms: int, waits_for_any: bool) -> Outcome:
        if self._fixed_outcome:
            return self._fixed_outcome
        waits = [wait for key, wait in list(self._waits.items()) if key not in self._abandoned]
        signal, until_ms = _combine(waits, now_ms, waits_for_any)
        until = None if until_ms is None else format_ms(until_ms)
        if signal is None and self.is_held:
            return {"outcome": "snooze", "until": until, "reason": "held"}
        if signal is None:
            return {"outcome": "snooze", "until": until}
        return {"outcome": "wait", "signal": signal, "until": until}


def _for_signals(waits: list[Pending]) -> list[Pending]:
    return [wait for wait in waits if wait.signal not in (None, CHILDREN_SIGNAL)]


def _combine(waits: list[Pending], now_ms: int, waits_for_any: bool) -> Pending:
    earliest = min((wait.until_ms for wait in waits if wait.until_ms is not None), default=None)
    has_children = any(wait.signal == CHILDREN_SIGNAL for wait in waits)
    signals = _for_signals(waits)
    for wait in signals:
        if wait.until_ms is not None and wait.until_ms <= now_ms:
            return wait  # Only the ledger can confirm the timeout.
    if not signals:
        return Pending(CHILDREN_SIGNAL if has_children else None, earliest)
    first = Pending(signals[0].signal, earliest)
    is_enough = not has_children and first in signals and all(wait.signal == first.signal for wait in signals)
    if is_enough or not waits_for_any:
        return first
    return Pending(_CHILDREN_OR_ANY_SIGNAL if has_children else _ANY_SIGNAL, earliest)
