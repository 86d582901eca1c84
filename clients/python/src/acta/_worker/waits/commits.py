"""Asks the ledger whether the transactions of a run's steps have committed, before anything relies on that."""

from __future__ import annotations

from collections.abc import Iterable

from ..._model.errors import Uncommitted
from ..attempt import Attempt


def confirm_within(attempt: Attempt, name: str) -> None:
    """Before a step is saved. No later run reaches the steps inside it, so none could repeat one that is lost."""
    history = attempt.history
    inner = [step for step in history.unconfirmed_within.pop(name, ()) if step in history.unconfirmed]
    if inner and find_uncommitted(attempt, inner):
        raise Uncommitted(
            f"the step {name!r} has ended before the steps inside it had committed ({', '.join(map(repr, inner))}); "
            f"commit their transaction inside {name!r}, or make {name!r} a `step_in` on the same connection"
        )


def find_uncommitted(attempt: Attempt, names: Iterable[str]) -> Uncommitted | None:
    answer = attempt.report("waits", question={"kind": "committed", "steps": list(names)}).json()
    return Uncommitted(answer["uncommitted"]) if answer.get("uncommitted") else None
