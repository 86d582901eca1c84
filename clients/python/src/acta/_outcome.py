"""How a claim ends, in the form that the settle request takes."""

import traceback
from typing import Any

from ._errors import BusinessException
from ._wire import Duration, fields, snapshot, text

Outcome = dict[str, Any]

RELEASE: Outcome = {"outcome": "release"}

_MAX_TEXT = 64 * 1024


class Suspend(BaseException):
    """Leaves a handler for a durable wait. `except Exception` does not catch it."""

    def __init__(self, outcome: Outcome) -> None:
        self.outcome = outcome


def success(output: Any) -> Outcome:
    return {"outcome": "succeeded", "output": snapshot(output)}


def failure(
    message: object,
    business: bool = False,
    code: object = None,
    details: Any = None,
    retry_after: Duration | None = None,
) -> Outcome:
    try:
        details = snapshot(details)
    except (TypeError, ValueError):
        details = repr(details)
    return {
        "outcome": "failed",
        "kind": "business" if business else "system",
        "message": text(message)[:_MAX_TEXT],
        "code": None if code is None else text(code),
        "details": details,
        **fields({"retry_after": retry_after}),
    }


# The ledger writes the same failure, so whichever comes second is a repeat.
TIMED_OUT = failure("the attempt did not finish within its timeout", code="timeout")


def traceback_details(error: BaseException) -> dict[str, str]:
    return {"traceback": text("".join(traceback.format_exception(error)))[-_MAX_TEXT:]}


def from_exception(error: BaseException) -> Outcome:
    if isinstance(error, BusinessException):
        return failure(str(error) or type(error).__name__, True, error.code, error.details)
    message = "".join(traceback.format_exception_only(error)).strip()
    return failure(message, False, type(error).__name__, traceback_details(error))
