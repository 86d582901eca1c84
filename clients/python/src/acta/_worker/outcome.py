"""How a claim ends, in the form that the settle request takes."""

import traceback
from datetime import datetime, timedelta
from typing import Any, Literal

from .._encryption.cipher import Cipher
from .._model.errors import (
    BusinessException,
    FinalFailure,
    ProcessDied,
    SystemException,
    TooLarge,
    Uncommitted,
    Undecryptable,
    UnsavableResult,
)
from .._model.json import UNENCODABLE, snapshot
from .._model.wire import Duration, fields, text, utc_text

Outcome = dict[str, Any]
# Why a worker leaves a job to another.
Reason = Literal["missing-key", "not-started"]

RELEASE: Outcome = {"outcome": "release"}
HELD_BACK: Outcome = {"outcome": "stopped", "facts": {"stop": "held-back"}}
CANCELLED: Outcome = {"outcome": "cancelled"}
# The handler has produced nothing, because of the `stop` in its facts.
STOPPED: Outcome = {"outcome": "stopped"}

REFUSED_CODE = "invalid-outcome"

_MAX_TEXT = 64 * 1024
# For a message that one request may repeat for each job of a batch.
_MAX_SHARED_BYTES = 1024
# For a job that this worker cannot continue with this server.
_POSTPONEMENT = timedelta(seconds=30)
_STOP_MESSAGES = {
    "timeout": "the attempt did not finish within its timeout",
    "shutdown": "the worker shut down before the handler had finished",
}


def success(cipher: Cipher, job_id: str, output: Any) -> Outcome:
    try:
        return {"outcome": "succeeded", "output": None if output is None else cipher.encrypt(output, job_id)}
    except (TooLarge, Undecryptable) as error:
        return failure(f"the output cannot be saved: {error}", True, REFUSED_CODE)


def failure(
    message: object,
    business: bool = False,
    code: object = None,
    details: Any = None,
    retry_after: Duration | None = None,
) -> Outcome:
    try:
        details = snapshot(details)
    except UNENCODABLE:
        details = repr(details)
    return {
        "outcome": "failed",
        "kind": "business" if business else "system",
        "message": text(message)[:_MAX_TEXT],
        "code": None if code is None else text(code),
        "details": details,
        **fields({"retry_after": retry_after}),
    }


def give_back(reason: Reason, cause: object) -> Outcome:
    return {**RELEASE, "reason": reason, "message": _shortened(text(cause))}


def abridged(failed: Outcome) -> Outcome:
    return {**failed, "message": _shortened(failed["message"]), "details": None}


def _shortened(message: str) -> str:
    return message.encode()[:_MAX_SHARED_BYTES].decode(errors="ignore")


def is_failure(outcome: Outcome) -> bool:
    """Whether the handler has failed or timed out."""
    name: str = outcome["outcome"]
    return name == "failed" or (name == "stopped" and outcome["facts"]["stop"] == "timeout")


def may_stop_claims(outcome: Outcome | None) -> bool:
    """Whether the breaker may count the outcome, or it has held a limit."""
    if outcome is None or outcome.get("kind") == "business":
        return False
    return is_failure(outcome) or outcome.get("reason") == "held"


def message_of(outcome: Outcome) -> str | None:
    return _STOP_MESSAGES.get(outcome["facts"]["stop"]) if outcome["outcome"] == "stopped" else outcome.get("message")


def substitutes(outcome: Outcome, refusal: Exception, now: datetime) -> list[Outcome]:
    """What to send in turn for an outcome that the server has refused.

    Either the outcome is invalid, or the server was rolled back and lacks a field. That must not fail a healthy job.
    """
    if "waits" in outcome or outcome.get("reason") in ("missing-key", "not-started"):
        return [{"outcome": "snooze", "until": utc_text(now + _POSTPONEMENT)}]
    if outcome["outcome"] == "stopped":
        return [CANCELLED if outcome["facts"]["stop"] == "cancel" else RELEASE]
    # Another attempt would repeat work that is done, but a system failure keeps its retries.
    is_final = outcome["outcome"] == "succeeded" or outcome.get("kind") == "business"
    invalid = failure(f"the server refused the outcome: {refusal}", is_final, REFUSED_CODE)
    if not (facts := outcome.get("facts")):
        return [invalid]
    if is_final and "batch" not in facts:
        return [{name: value for name, value in outcome.items() if name != "facts"}, invalid]
    return [{**invalid, "facts": facts}, RELEASE]


def traceback_details(error: BaseException) -> dict[str, str]:
    return {"traceback": text("".join(traceback.format_exception(error)))[-_MAX_TEXT:]}


def stack_details() -> dict[str, str]:
    return {"traceback": text("".join(traceback.format_stack()))[-_MAX_TEXT:]}


def from_exception(error: BaseException) -> Outcome:
    if isinstance(error, BusinessException):
        return failure(str(error) or type(error).__name__, True, error.code, error.details)
    if isinstance(error, UnsavableResult):
        return failure(error, True, error._code, traceback_details(error))
    if isinstance(error, ProcessDied):
        return failure(error, code=error.code)
    if isinstance(error, FinalFailure):
        return failure(error, False, error.code, traceback_details(error))
    if isinstance(error, SystemException):
        details = traceback_details(error) if error.details is None else error.details
        name = type(error).__name__
        return failure(str(error) or name, False, error.code or name, details, error.retry_after)
    if isinstance(error, Uncommitted):
        return failure(error, code="uncommitted")
    message = "".join(traceback.format_exception_only(error)).strip()
    return failure(message, False, type(error).__name__, traceback_details(error))
