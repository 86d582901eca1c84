"""Asks the ledger whether the transactions of a run's steps have committed, before anything relies on that."""

from typing import Any

from ..._model.errors import ActaError, FinalFailure, Uncommitted
from ..attempt import Attempt
from . import steps
from .history import Scope


def check_rollbacks(attempt: Attempt, scope: Scope) -> None:
    """Before anything new begins. It might make up for a step that was rolled back, which a later run would repeat."""
    history = attempt.history
    if not history.watched or any(step in history.repeating for step in scope.steps):
        return
    with history.lock:
        # Code outside a step learns only that step's outcome, which covers the transactions inside it.
        inside = history.unconfirmed_within.copy()
        hidden = {step for outer in inside.keys() - scope.steps for step in inside[outer]}
        last, sent = (
            history.last_saved,
            {step: each for step, each in history.watched.copy().items() if step not in hidden},
        )
        calls = [{"step": step, "transaction": transaction} for step, transaction in sent.items()]
        try:
            answer = steps.ask(attempt, "rolledBack", calls=calls, last=last) if calls else {}
        except ActaError as error:
            raise steps.end_run(attempt, scope, error) from error.__cause__
        if answer.get("uncommitted"):
            raise steps.end_run(attempt, scope, _error_of(answer))
        for step in sent.keys() - answer.get("open", ()):
            if history.watched.get(step) == sent[step]:  # Otherwise another branch has repeated it meanwhile.
                history.watched.pop(step, None)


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
    if isinstance(error := _error_of(answer), FinalFailure):
        attempt.end_regardless(error)
    return error


def _error_of(answer: dict[str, Any]) -> ActaError:
    message = answer["uncommitted"]
    return FinalFailure(message, "uncommitted") if answer.get("isFinal") else Uncommitted(message)


def _ask(attempt: Attempt, **question: Any) -> Any:
    return attempt.report("waits", question={"kind": "committed", **question}).json()
