"""How a claim ends, in the form that the settle request takes."""

import traceback
from datetime import datetime
from typing import Any, Literal

from .._encryption.cipher import Cipher
from .._model.errors import (
    EXCEPTION_GROUP,
    BusinessException,
    ProcessDied,
    TooLarge,
    Unavailable,
    Undecryptable,
    UnsavableResult,
    WaitChanged,
)
from .._model.json import UNENCODABLE, snapshot
from .._model.wire import Duration, fields, format_ms, text, to_ms

Outcome = dict[str, Any]
# Why a worker gives a job back. The ledger counts each, and fails a job that has had too many of the first four.
Reason = Literal["shut-down", "outage", "interrupted", "batch-failed", "missing-key", "not-started"]

RELEASE: Outcome = {"outcome": "release"}

# The member of a failure that holds the steps which handled it. It is sent in a request of its own, but travels with
# the outcome from an isolated handler's process.
ERROR_PATH = "errorPath"

REFUSED_CODE = "invalid-outcome"
UNSAVABLE_CODES = (REFUSED_CODE, UnsavableResult._code)

_MAX_TEXT = 64 * 1024
# The message of a release is short, because one request repeats it for each job of a batch.
_MAX_REASON_TEXT = 1024
_POSTPONE_MS = 30_000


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


def give_back(reason: Reason, cause: Outcome) -> Outcome:
    """A release. `cause` is the failure that the ledger records if the job has no such release left."""
    return {
        **RELEASE,
        "reason": reason,
        **fields({"message": cause["message"][:_MAX_REASON_TEXT], "code": cause.get("code")}),
    }


def postponed(now: datetime) -> Outcome:
    """A short snooze, for a job that this worker cannot continue with this server."""
    return {"outcome": "snooze", "until": format_ms(to_ms(now) + _POSTPONE_MS)}


def for_older_server(outcome: Outcome, now: datetime) -> Outcome:
    """A server that was rolled back knows neither reasons nor a list of waits. That must not fail a healthy job."""
    if "waits" in outcome or outcome["reason"] in ("missing-key", "not-started"):
        return postponed(now)
    return {key: value for key, value in outcome.items() if key in ("outcome", "until")}


TIMED_OUT = failure("the attempt did not finish within its timeout", code="timeout")
STOPPED = failure("the worker shut down before the handler had finished", code="shut-down")


def is_outage(error: BaseException) -> bool:
    if isinstance(error, EXCEPTION_GROUP):
        return all(map(is_outage, error.exceptions))
    if isinstance(error, BusinessException):
        return False
    return isinstance(error, Unavailable) or isinstance(error.__cause__, Unavailable)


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
    if isinstance(error, WaitChanged):
        return failure(error, False, "wait-changed", traceback_details(error))
    message = "".join(traceback.format_exception_only(error)).strip()
    return failure(message, False, type(error).__name__, traceback_details(error))
