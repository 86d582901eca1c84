"""Durable waits, and `patched`. The steps are those of the other languages, so any of them can resume the job.

Creating a wait fixes its identity, which depends on the order of the handler's calls. It makes no request.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from itertools import count
from typing import Any, Generic, TypeVar

from ..._errors import Suspend, WaitChanged
from ..._wire import (
    DURATION_RULE,
    FOREVER,
    NAME_RULE,
    Duration,
    format_ms,
    is_name,
    parse_ms,
    require_zone,
    seconds,
    to_ms,
    to_seconds,
)
from ..._workflow import ChildCounts
from ..attempt import Attempt
from . import family, steps
from .call_site import call_site
from .history import (
    CHILDREN_PREFIX,
    END_PREFIX,
    PATCH_PREFIX,
    SPAWN_PREFIX,
    UNTIL_PREFIX,
    WAIT_PREFIX,
    entry_number,
    short,
)
from .pending import CHILDREN_SIGNAL, RESERVED_SIGNALS, Pending

T = TypeVar("T")

# How soon an unnamed sleep runs its job again, to tell a computed duration from a changed one.
_SECOND_LOOK_MS = 1000


class Wait(ABC, Generic[T]):
    def __init__(self, attempt: Attempt, step: str | None, *kind: str) -> None:
        attempt.holder.owner.require(attempt.id)
        self.key = object()
        self._attempt = attempt
        self._history = attempt.history
        self._branch = attempt.history.branch
        self._name = None
        if step is not None:
            steps.check_text(step)
            # Later runs skip the waits in a saved step, so those must not be counted with others of their name.
            self._name = short(f"{step} in {self._branch.within}" if self._branch.within else step)
        self._given_name = step
        self._identity = (*kind, self._name or "")

    def run(self) -> T:
        with self.holding_name():
            if not self.is_over():
                raise self._attempt.leave()
        return self.result()

    @property
    def rival(self) -> object | None:
        """The key of the open wait that has this one's name."""
        return self._history.open_waits.get(self._identity)

    def name_clash(self) -> ValueError:
        return ValueError(
            f"two parallel branches wait under the name {self._given_name!r}; give each branch its own name"
        )

    @contextmanager
    def holding_name(self) -> Iterator[None]:
        """Waits of one name are told apart by their order, which between parallel branches differs from run to run."""
        open_waits = self._history.open_waits
        self._attempt.stop_if_halted()
        if self._name and open_waits.setdefault(self._identity, self.key) is not self.key:
            raise self.name_clash()
        is_pending = False
        try:
            yield
        except Suspend:
            is_pending = True
            raise
        finally:
            if not is_pending:
                open_waits.pop(self._identity, None)

    def is_over(self) -> bool:
        """Makes the requests. If the wait is not over, it becomes one of the run's pending waits."""
        attempt = self._attempt
        attempt.stop_if_halted()
        attempt.check()
        saved = steps.read(attempt)
        with self._history.lock:
            if pending := self._look(saved, to_ms(attempt.now())):
                steps.add_pending(attempt, self.key, pending)
        return not pending

    @abstractmethod
    def result(self) -> T:
        """Call it in the handler's own task or thread, once the wait is over."""

    @abstractmethod
    def _look(self, saved: dict[str, Any], now_ms: int) -> Pending | None: ...

    def _keep(self, name: str, value: Any) -> Any:
        return steps.keep(self._attempt, name, value)


class Sleep(Wait[None]):
    def __init__(self, attempt: Attempt, duration: datetime | Duration, step: str | None) -> None:
        super().__init__(attempt, step, "sleep")
        self._duration = duration
        if isinstance(duration, datetime):
            require_zone("the end of a sleep", duration)
        else:
            self._ms = _signed_ms("duration", duration)
        history, within = self._history, self._branch.within
        if self._name:
            self._step = f"{WAIT_PREFIX}sleep:{history.count('sleep', self._name)}:{self._name}"
            return
        self._number = history.count("sleep", by=0) + 1 if within else history.count("sleep")
        self._inside = f"{history.count('sleep within', within)}:{within}" if within else None
        self._step = f"sleep:{self._number}"
        self._site = call_site()

    def result(self) -> None:
        pass

    def _look(self, saved: dict[str, Any], now_ms: int) -> Pending | None:
        if isinstance(self._duration, datetime):
            self._ms = to_ms(self._duration) - now_ms
        elif self._step not in saved:  # Later, a duration that is computed from a date may be negative.
            seconds("duration", self._duration)
        until_ms = parse_ms(self._keep(self._step, format_ms(now_ms + self._ms)))
        if self._name:
            return self._unless_over(until_ms, self._step, now_ms)
        return self._look_unnamed(saved, until_ms, now_ms)

    def _look_unnamed(self, saved: dict[str, Any], until_ms: int, now_ms: int) -> Pending | None:
        """Each sleep that has had this number has a slot, with what is known about it."""
        ms, anchor = self._ms, self._branch.anchor
        asked = {"ms": ms, "after": anchor, "inside": self._inside, "site": self._site}
        for slot in count():
            note = f"{WAIT_PREFIX}slot:{self._number}:{slot}"
            found = self._keep(note, {**asked, "until": format_ms(until_ms)})
            if found["inside"] != self._inside or (found["ms"] != ms and found["after"] != anchor):
                until_ms = now_ms + ms
                continue
            found_ms = parse_ms(found["until"])
            pending = self._unless_over(found_ms, note if slot else self._step, now_ms)
            # The deadline if this duration had been asked for from the start.
            until_ms = found_ms - found["ms"] + ms
            # Unchanged code keeps its deadline whatever it computes, and no sleep is shortened.
            stands = ms <= found["ms"] or found.get("site") == self._site or f"{note}:varies" in saved
            if stands or self._is_woken(found_ms) or until_ms <= now_ms:
                return pending
            # Other code asks for longer. Only a second run can tell whether it computes the duration.
            is_first_look = f"{note}:asked" not in saved
            if self._keep(f"{note}:asked", ms) != ms:
                self._keep(f"{note}:varies", True)
                return pending
            if is_first_look:
                break
        return Pending(None, now_ms + _SECOND_LOOK_MS)

    def _unless_over(self, until_ms: int, holder: str, now_ms: int) -> Pending | None:
        is_over = now_ms >= until_ms or (self._is_woken(until_ms) and holder in self._history.earlier)
        return None if is_over else Pending(None, until_ms)

    def _is_woken(self, until_ms: int) -> bool:
        """Whether an operator has ended the sleep with this deadline."""
        return f"{WAIT_PREFIX}woken:{until_ms}" in self._history.earlier


class SignalWait(Wait[Any]):
    """Takes one entry of the ledger's log, and saves which."""

    def __init__(self, attempt: Attempt, signal: str, timeout: Duration, step: str | None) -> None:
        super().__init__(attempt, step, "signal", signal)
        if signal in RESERVED_SIGNALS:
            raise ValueError(f"the signal {signal!r} is reserved; use wait_for_children, or the option `after`")
        if not is_name(signal):
            raise ValueError(f"invalid signal name {signal!r}: use {NAME_RULE}")
        self._signal = signal
        self._timeout = timeout
        label = self._name or (f"in {self._branch.within}" if self._branch.within else "")
        identity = f"{self._history.count('signal', signal, label)}:{short(signal)}:{label}"
        self._until = UNTIL_PREFIX + identity
        self._end = END_PREFIX + identity
        self._next = f"{WAIT_PREFIX}next:{identity}"
        # Without a label, only its place among the steps tells the wait from another for the same signal.
        self._has_only_its_place = not label

    def result(self) -> Any:
        saved = steps.read(self._attempt)
        if self._has_only_its_place and self._next not in saved:
            self._history.move(next_notes=(*self._history.branch.next_notes, self._next))
        entry = saved[saved[self._end]["step"]]
        if entry.get("timedOut"):
            raise TimeoutError(f"the signal {self._signal!r} did not arrive")
        return entry["payload"]

    def _look(self, saved: dict[str, Any], now_ms: int) -> Pending | None:
        self._history.reached.add(self._until)
        if self._end in saved:
            if self._has_only_its_place and self._end in self._history.earlier:
                self._check_place(saved[self._end]["after"], saved.get(self._next))
            return None
        if entry := self._choose(saved, now_ms):
            self._keep(self._end, {"step": entry, "after": self._branch.anchor if self._has_only_its_place else None})
            return None
        if self._until not in saved:
            timeout = seconds("timeout", self._timeout)
            self._keep(self._until, None if timeout == FOREVER else format_ms(now_ms + _signed_ms("timeout", timeout)))
        return Pending(self._signal, parse_ms(saved[self._until]) if saved[self._until] else None)

    def _choose(self, saved: dict[str, Any], now_ms: int) -> str | None:
        """The name of the log's entry that ends this wait, if there is one."""
        free = [name for name, entry in self._history.free_entries().items() if entry["signal"] == self._signal]
        signals = [name for name in free if not saved[name].get("timedOut")]
        if self._until in saved:
            is_overdue = saved[self._until] is not None and parse_ms(saved[self._until]) <= now_ms
            if is_overdue and free and not signals:
                return free[-1]  # Older timeouts may be those of waits that have been removed.
        elif self._may_have_timed_out_undeclared(saved):
            # A timeout from before an entry that has been taken belongs to an earlier wait.
            ends = (saved[END_PREFIX + identity] for identity in self._waits_under(END_PREFIX))
            last_taken = max((entry_number(end["step"]) for end in ends), default=0)
            return next((name for name in free if name in signals or entry_number(name) > last_taken), None)
        return signals[0] if signals else None

    def _may_have_timed_out_undeclared(self, saved: dict[str, Any]) -> bool:
        """A client that saves no deadlines may have begun this wait, unless a declared wait can explain a timeout."""
        if self._name or self._timeout == FOREVER:
            return False
        return all(END_PREFIX + identity in saved for identity in self._waits_under(UNTIL_PREFIX))

    def _waits_under(self, prefix: str) -> list[str]:
        """The identities of the waits for this signal that have saved a step with this prefix."""
        identities = (name.removeprefix(prefix) for name in self._history.starting_with(prefix))
        return [identity for identity in identities if identity.split(":")[1] == short(self._signal)]

    def _check_place(self, after: str | None, before: str | None) -> None:
        if after is not None and after not in self._history.passed:
            change = f"after {_describe(after)}, and now comes before it or without it"
        elif before in self._history.passed:
            change = f"before {_describe(before)}, and now comes after it"
        else:
            return
        raise WaitChanged(
            f"the unnamed wait for the signal {self._signal!r} took its signal {change}; "
            "restore the order for jobs in flight with patched(), and name the waits with step="
        )


class ChildrenWait(Wait[ChildCounts]):
    """Saves how many children it covers, so that a later run does not count those of later spawns."""

    def __init__(self, attempt: Attempt, step: str | None) -> None:
        super().__init__(attempt, step, "children")
        self._passed_children = self._history.children
        self._counts = ChildCounts()
        if self._name:
            self._step = f"{WAIT_PREFIX}children:{self._history.count('children', self._name)}:{self._name}"
        else:
            self._step = f"{CHILDREN_PREFIX}{self._history.count('children')}"

    def result(self) -> ChildCounts:
        return self._counts

    def _look(self, saved: dict[str, Any], now_ms: int) -> Pending | None:
        spawned = max((spawn["children"] for spawn in self._history.starting_with(SPAWN_PREFIX).values()), default=0)
        if covered := max(self._keep(self._step, spawned), self._passed_children):
            self._counts = family.count_first(self._attempt, covered)
        return Pending(CHILDREN_SIGNAL, None) if self._counts.unfinished else None


def patched(attempt: Attempt, name: str, *, is_last_look: bool = True) -> bool | None:
    """None if the answer would be a new "no", and this is not the last look."""
    steps.check_text(name, "patch")
    attempt.stop_if_halted()
    attempt.check()
    step = PATCH_PREFIX + short(name)
    if step in (saved := steps.read(attempt)):
        return bool(saved[step])
    is_new = not attempt.history.is_replaying()
    return bool(steps.keep(attempt, step, is_new)) if is_new or is_last_look else None


def _signed_ms(name: str, duration: Duration) -> int:
    if not math.isfinite(number := to_seconds(duration)):
        raise ValueError(f"{name} must be a finite {DURATION_RULE}, not {duration!r}")
    return round(number * 1000)


def _describe(step: str) -> str:
    return f"the spawn {step.removeprefix(SPAWN_PREFIX)!r}" if step.startswith(SPAWN_PREFIX) else f"the step {step!r}"
