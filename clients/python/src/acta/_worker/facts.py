"""What a worker reports about a run that did not succeed. The ledger decides from it whether the job is to blame."""

import math
from subprocess import CalledProcessError
from typing import Any, Literal, NamedTuple

from .._model.errors import EXCEPTION_GROUP, BusinessException, ProcessDied, Unavailable
from .signals import is_from_stop_signal

Facts = dict[str, Any]
# What asks a handler to stop.
StopCause = Literal["timeout", "cancel", "shutdown", "lost"]
# The source of a failure outside the handler.
Origin = Literal["ledger", "signal", "worker", "payload", "saved-step", "conflict"]

_LOST_TIME = ("frozen", "blocked", "waited", "leaseLapsed")
_BLAMES_PAYLOAD = "_acta_blames_payload"


class Observed(NamedTuple):
    """What the process that holds a claim has seen. An isolated handler's process has to ask for it."""

    after_signal: bool
    lease_lapsed: bool
    frozen: float


def blame_payload(error: BaseException) -> None:
    """Mark an error of the client's own decoding. It keeps its class, which middleware and the failure's code show."""
    vars(error)[_BLAMES_PAYLOAD] = True


def invalid_payload(message: str) -> BusinessException:
    error = BusinessException(message, "invalid-payload")
    blame_payload(error)
    return error


def origin_of(error: BaseException) -> Origin | None:
    if _BLAMES_PAYLOAD in vars(error):
        return "payload"
    if isinstance(error, KeyboardInterrupt):
        return "worker"
    if isinstance(error, CalledProcessError | ProcessDied) and is_from_stop_signal(error.returncode):
        return "signal"
    return "ledger" if _is_outage(error) else None


def _is_outage(error: BaseException) -> bool:
    if isinstance(error, EXCEPTION_GROUP):
        return all(map(_is_outage, error.exceptions))
    if isinstance(error, BusinessException):
        return False
    return isinstance(error, Unavailable) or isinstance(error.__cause__, Unavailable)


def span(seconds: float) -> str | None:
    return f"{math.ceil(seconds * 1000)}ms" if seconds > 0 else None


def was_cut_short(facts: Facts) -> bool:
    """Whether the worker or a signal to it has ended the run."""
    if facts.get("origin") == "signal":
        return "afterSignal" in facts
    return facts.get("origin") == "worker" or facts.get("stop") == "shutdown" or "unstarted" in facts


def has_other_cause(facts: Facts) -> bool:
    """Whether they name anything that may have caused the failure in place of the job."""
    if facts.get("stop") == "timeout" and any(name in facts for name in _LOST_TIME):
        return True
    return facts.get("origin") in ("ledger", "conflict") or "afterSignal" in facts or "batch" in facts
