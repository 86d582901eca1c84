"""Durable waits, and `patched`. The server decides about each; this counts the calls and suspends the handler.

Creating a wait fixes its identity, which depends on the order of the handler's calls. It makes no request.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import Any, Generic, TypeVar

from ..._errors import Suspend, WaitChanged
from ..._wire import (
    DURATION_RULE,
    FOREVER,
    NAME_RULE,
    Duration,
    is_name,
    job_path,
    parse_time,
    seconds,
    timestamp,
    to_seconds,
)
from ..._workflow import ChildCounts
from ..attempt import Attempt
from . import steps
from .history import SLEEP_PREFIX, short

T = TypeVar("T")


class Wait(ABC, Generic[T]):
    def __init__(self, attempt: Attempt, step: str | None, kind: str, signal: str = "") -> None:
        attempt.holder.owner.require(attempt.id)
        if step is not None:
            steps.check_text(step)
        self.key = object()
        self._attempt = attempt
        self._history = history = attempt.history
        self._name = step
        self._kind = kind
        self._answer: dict[str, Any] = {}
        self._deadline: datetime | None = None
        branch = history.branch
        self._identity = (kind, signal, step or "", branch.within or "")
        count = history.count(*self._identity)
        outside = history.count(kind, signal, step or "", "", by=0) if branch.within else 0
        self._call = {"name": step, "within": branch.steps, "count": count, "outside": outside, "after": branch.anchor}
        # An unnamed sleep inside a step shares the number of the next one outside.
        self._number = outside + 1 if branch.within else count
        self._signal = signal
        self._known_as = f"{kind}:{count}:{_known_id(signal, step, branch.within)}"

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
        return ValueError(f"two parallel branches wait under the name {self._name!r}; give each branch its own name")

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
        steps.read(attempt)
        with self._history.lock:
            # An answer that was given in advance is out of date once the wait has been pending.
            known = None if self._answer else self._known_answer()
            answer = known or steps.ask(attempt, self._kind, call=self._call, **self._question())
            self._history.reached.update(answer["reached"])
        if "changed" in answer:
            raise WaitChanged(answer["changed"])
        if "pending" in answer:
            attempt.pending.add(self.key, answer["pending"] | ({"signal": self._signal} if self._signal else {}))
            self._deadline = parse_time(until) if (until := answer["pending"].get("until")) else None
        else:
            attempt.pending.remove(self.key)
        self._answer = answer
        return "pending" not in answer

    @property
    def has_expired(self) -> bool:
        return self._deadline is not None and self._deadline <= self._attempt.now()

    def is_due(self) -> bool:
        """Whether this pending wait could end now. It may make a request, but saves nothing."""
        return self.has_expired

    def _known_answer(self) -> dict[str, Any] | None:
        known = self._history.known.get(self._known_as)
        if not known or not self._history.reached.issuperset(known["needs"]):
            return None
        return known["answer"] if "place" not in known or self._is_at(known["place"]) else None

    @property
    def _is_new(self) -> bool:
        """Whether no earlier run has come to this wait. For an unnamed signal wait, only the server could tell."""
        return self._known_as not in self._history.known if self._name else not self._history.earlier

    def _is_at(self, place: dict[str, Any]) -> bool:
        return place["after"] == self._call["after"] and place["before"] not in self._history.passed

    @abstractmethod
    def result(self) -> T:
        """Call it in the handler's own task or thread, once the wait is over."""

    @abstractmethod
    def _question(self) -> dict[str, Any]:
        """What the server needs to know besides the call."""


class Sleep(Wait[None]):
    def __init__(self, attempt: Attempt, duration: datetime | Duration, step: str | None) -> None:
        super().__init__(attempt, step, "sleep")
        self._duration = duration
        self._until = (
            timestamp("the end of a sleep", duration)
            if isinstance(duration, datetime)
            else _signed_ms("duration", duration)
        )

    def result(self) -> None:
        pass

    @property
    def _is_new(self) -> bool:
        return super()._is_new if self._name else f"{SLEEP_PREFIX}{self._number}" not in self._history.earlier

    def _is_at(self, place: dict[str, Any]) -> bool:
        return super()._is_at(place) or place["ms"] == self._until

    def _question(self) -> dict[str, Any]:
        # In a later run, a duration that is computed from a date may be negative.
        if self._is_new and not isinstance(self._duration, datetime):
            seconds("duration", self._duration)
        return {"until": self._until}


class SignalWait(Wait[Any]):
    def __init__(self, attempt: Attempt, signal: str, timeout: Duration, step: str | None) -> None:
        if not is_name(signal):
            raise ValueError(f"invalid signal name {signal!r}: use {NAME_RULE}")
        super().__init__(attempt, step, "signal", signal)
        self._timeout = timeout

    def result(self) -> Any:
        if "nextNote" in self._answer:
            self._history.move(next_notes=(*self._history.branch.next_notes, self._answer["nextNote"]))
        entry = steps.read(self._attempt)[self._answer["entry"]]
        if entry.get("timedOut"):
            raise TimeoutError(f"the signal {self._signal!r} did not arrive")
        return entry["payload"]

    def _question(self) -> dict[str, Any]:
        if self._is_new:
            seconds("timeout", self._timeout)
        until = None if to_seconds(self._timeout) == FOREVER else _signed_ms("timeout", self._timeout)
        return {"signal": self._signal, "until": until, "passed": [] if self._name else list(self._history.passed)}


class ChildrenWait(Wait[ChildCounts]):
    def __init__(self, attempt: Attempt, step: str | None) -> None:
        super().__init__(attempt, step, "children")
        self._spawned = self._history.children

    def result(self) -> ChildCounts:
        return ChildCounts._parse(self._answer["children"])

    def is_due(self) -> bool:
        path = f"{job_path(self._attempt.id)}/children/counts"
        return not self._attempt.holder.get(path, {"first": self.result().total})["unfinished"]

    def _known_answer(self) -> dict[str, Any] | None:
        return None if self._spawned else super()._known_answer()

    def _question(self) -> dict[str, Any]:
        return {"spawned": self._spawned}


def patched(attempt: Attempt, name: str, *, is_last_look: bool = True) -> bool | None:
    """Return None instead of a "no" that is not saved yet, unless `is_last_look`. The caller then asks again."""
    steps.check_text(name, "patch")
    attempt.stop_if_halted()
    attempt.check()
    steps.read(attempt)
    history, key = attempt.history, f"patch:1::{short(name)}"
    if key not in history.known:
        answer = steps.ask(
            attempt, "patch", name=name, ahead=list(history.earlier - history.reached), last=is_last_look
        )
        if "patched" not in answer:
            return None
        history.known[key] = {"answer": answer}
    return bool(history.known[key]["answer"]["patched"])


def _known_id(signal: str, name: str | None, within: str | None) -> str:
    """The last two parts of the key of a known answer."""
    if not within:
        return f"{short(signal)}:{short(name or '')}"
    if name:
        return f"{short(signal)}:{short(f'{name} in {within}')}"
    return f"{short(signal)}:in {within}" if signal else f"inside:{within}"


def _signed_ms(name: str, duration: Duration) -> int:
    if not math.isfinite(number := to_seconds(duration)):
        raise ValueError(f"{name} must be a finite {DURATION_RULE}, not {duration!r}")
    return round(number * 1000)
