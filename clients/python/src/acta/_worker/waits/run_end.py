"""What has to be asked or saved before a run may end."""

from contextlib import suppress

from ..._model.errors import ActaError, FinalFailure, LeaseLost, Suspend, ungroup
from ..attempt import Attempt
from . import commits, steps


def has_work(attempt: Attempt) -> bool:
    if attempt.outcome or attempt.ending or attempt.holder.owner.forked:
        return False
    if attempt.stream:
        return True
    history, unsaved = attempt.history, attempt.unsaved
    has_unsaved = bool(unsaved.failures or unsaved.notes) if attempt.pending.is_leaving else bool(unsaved.signal_calls)
    return has_unsaved or bool(history.unconfirmed) or history.troubled_children > history.seen_children


def prepare(attempt: Attempt, error: BaseException | None) -> None:
    """Set `attempt.objection`, which replaces a success or a wait. Call it after the middleware, which may commit."""
    if not (error is None or isinstance(ungroup(error), Suspend)) or not has_work(attempt):
        if attempt.stream and not attempt.outcome and not isinstance(error, KeyboardInterrupt):
            with suppress(ActaError):  # The run has failed already.
                attempt.flush_stream()
        return
    try:
        attempt.objection = _find_objection(attempt)
    except LeaseLost:  # No outcome will be recorded.
        pass
    except ActaError as refusal:
        attempt.objection = refusal.with_traceback(None)  # The traceback would hold the attempt.


def _find_objection(attempt: Attempt) -> ActaError | None:
    history, pending = attempt.history, attempt.pending
    if attempt.stream and not pending.is_held:
        attempt.stream.leave_path("")
    attempt.flush_stream()
    if history.unconfirmed and (uncommitted := commits.find_uncommitted(attempt)):
        return uncommitted
    if pending.is_leaving:
        # A job that holds its limit for a step's error has to repeat that step.
        if pending.outcome()["outcome"] == "wait" and not pending.is_held:
            steps.save_unsaved(attempt, history.scope, attempt.unsaved.failures.copy())
        return None
    attempt.unsaved.drop_signal_calls(None)
    steps.return_signals(attempt, [])
    if history.troubled_children > history.seen_children:
        answer = steps.ask(attempt, "unseen", children=history.troubled_children, seen=history.seen_children)
        if answer.get("unseen"):
            return FinalFailure(answer["unseen"], "child-failed")
    return None
