"""Why a Robocorp input was not completed, in the form that the library gives to an adapter."""

import dis
import inspect
from typing import Any

from robocorp import log
from robocorp.workitems import ApplicationException, BusinessException

from .._runtime.logger import logger
from .._worker.outcome import stack_details

Failure = dict[str, Any]

# The library reports a loop that ends early as an application failure, which is retried.
LEFT_OPEN: Failure = {
    "type": "APPLICATION",
    "code": "left-open",
    "message": "the robot stopped without saying whether the item is done; "
    "call item.done() or item.fail() before break, return or sys.exit",
}
_UNSEEN: Failure = {
    "type": "APPLICATION",
    "message": "the robot left its loop before releasing the item; use `with item:` to record the exception",
}


def from_exception(error: BaseException | None) -> Failure:
    if error is None:
        return _UNSEEN
    if isinstance(error, SystemExit):
        message = f"the robot called sys.exit({error.code!r})"
        return {"type": "APPLICATION", "code": "SystemExit", "message": message} if error.code else LEFT_OPEN
    failure, name = as_reported(error), type(error).__name__
    if failure["code"] is None and not isinstance(error, ApplicationException | BusinessException):
        failure["code"] = name
    return failure | {"message": failure["message"] or name}


def from_early_end() -> Failure:
    """Call it while the loop closes. `break` has no traceback, but the stack shows which loop it was."""
    return LEFT_OPEN | {"details": stack_details()}


def warn_if_left_open(item_id: str, failure: Failure) -> None:
    """The Robocorp task still passes, so nothing else tells its author that the work may be repeated."""
    if failure.get("code") == LEFT_OPEN["code"]:
        message = f"{item_id} has failed its attempt: {failure['message']}"
        logger.warning("%s", message)
        log.warn(message)


def as_reported(error: BaseException) -> Failure:
    """What the library makes of an exception."""
    return {
        "type": "BUSINESS" if isinstance(error, BusinessException) else "APPLICATION",
        "code": getattr(error, "code", None),
        "message": getattr(error, "message", str(error)),
    }


def is_deliberate(closing: GeneratorExit) -> bool:
    """Whether `break`, `return` or the end of an `islice` is closing the library's generator, and not an exception.

    Python tells a generator nothing of the cause. Only the instruction that drops it shows the difference.
    """
    frame = closing.__traceback__.tb_frame if closing.__traceback__ else None
    while frame and frame.f_code.co_flags & inspect.CO_GENERATOR and (frame := frame.f_back):
        if dis.opname[frame.f_code.co_code[frame.f_lasti]] in ("POP_TOP", "POP_ITER", "FOR_ITER"):
            return True
    return False
