"""Asks the ledger whether the transactions of a run's steps have committed, before anything relies on that."""

from __future__ import annotations

from typing import Any

from ..._model.errors import ActaError, FinalFailure, Uncommitted
from ..attempt import Attempt


def confirm_within(attempt: Attempt, name: str) -> None:
    """Before a step is saved. No later run reaches the steps inside it, so none could repeat one that is lost."""
    history = attempt.history
    inner = [step for step in history.unconfirmed_within.pop(name, ()) if step in history.unconfirmed]
    if inner and _ask(attempt, steps=inner).get("uncommitted"):
        raise Uncommitted(
            f"the step {name!r} has ended before the steps inside it had committed ({', '.join(map(repr, inner))}); "
            f"commit their transaction inside {name!r}, or make {name!r} a `step_in` on the same connection"
        )


def find_uncommitted(attempt: Attempt) -> ActaError | None:
    """Before the run succeeds or waits. If it has gone on from a lost step, a retry would take both paths."""
    answer = _ask(attempt, steps=list(attempt.history.unconfirmed), last=attempt.history.last_saved)
    if not answer.get("uncommitted"):
        return None
    if not answer.get("isFinal"):
        return Uncommitted(answer["uncommitted"])
    attempt.end_regardless(error := FinalFailure(answer["uncommitted"], "uncommitted"))
    return error


def _ask(attempt: Attempt, **question: Any) -> Any:
    return attempt.report("waits", question={"kind": "committed", **question}).json()
