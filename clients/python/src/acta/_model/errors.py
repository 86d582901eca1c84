"""Exceptions."""

import builtins
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import cache
from typing import Any

from .job import Job, parse_failure
from .wire import Duration, seconds

EXCEPTION_GROUP: Any = getattr(builtins, "BaseExceptionGroup", ())


class _Picklable(Exception):
    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling passes `args` to the constructor, which takes other arguments.
        return _restore, (type(self), self.args), vars(self)


def _restore(kind: type[Exception], args: tuple[Any, ...]) -> Exception:
    error = kind.__new__(kind)
    error.args = args
    return error


class BusinessException(_Picklable):
    """Raise this when the item itself is at fault, so that another attempt would not help."""

    def __init__(self, message: str = "", code: str | None = None, details: Any = None) -> None:
        super().__init__(message)
        self.code = code
        self.details = details


class SystemException(_Picklable):
    """A failure that another try may cure, as is any other exception, but with your own `code` and `details`.

    `retry_after` replaces the back-off of the step or the job. The attribute is a timedelta or None.
    """

    def __init__(
        self, message: str = "", code: str | None = None, details: Any = None, retry_after: Duration | None = None
    ) -> None:
        super().__init__(message)
        self.code = code
        self.details = details
        self.retry_after = None if retry_after is None else timedelta(seconds=seconds("retry_after", retry_after))


class StepTimedOut(SystemException, TimeoutError):
    """A try of a step has passed the step's `timeout`."""

    def __init__(
        self,
        message: str = "",
        code: str | None = "step-timeout",
        details: Any = None,
        retry_after: Duration | None = None,
    ) -> None:
        super().__init__(message, code, details, retry_after)


class ActaError(_Picklable):
    """The base of the errors that this package raises. They can be pickled, and no traceback holds the token."""


class ApiError(ActaError):
    """The server refused a request. `code` is for programs, such as `invalid` or `not-found`.

    `status` is the HTTP status, and `field` names the part of the request that is at fault, if there is one.
    """

    def __init__(self, detail: str, status: int, code: str, field: str | None = None) -> None:
        super().__init__(f"{field}: {detail}" if field else detail)
        self.status = status
        self.code = code
        self.field = field


class QueueFull(ApiError):
    """The queue has reached its `maxBacklog`, and nothing was added. The client does not retry, but the caller may.

    From `enqueue_in`, it is also an instance of the database library's error, and the transaction is aborted.
    """

    def __init__(self, detail: str) -> None:
        super().__init__(detail, 429, "queue-full")


def make_queue_full(error: Any, text: str) -> Any:
    """Make a database library's error a `QueueFull` too. In place, because a copy would lose psycopg2's `diag`."""
    # The text is fixed, because SQLAlchemy would build a link from `code`.
    vars(error).update(_text=text, status=429, code="queue-full", field=None)
    error.__class__ = queue_full_class(error.__class__)
    return error


@cache
def queue_full_class(kind: Any) -> type[Exception]:
    def reduce(error: Exception) -> tuple[Any, ...]:
        _, args, *state = kind.__reduce__(error)
        return _restore_queue_full, (kind, args, str(error)), *state

    members = {"__module__": __name__, "__reduce__": reduce, "__str__": lambda error: error._text}
    return type("QueueFull", (QueueFull, kind), members)


def _restore_queue_full(kind: type[Exception], args: tuple[Any, ...], text: str) -> Any:
    return make_queue_full(kind(*args), text)


class Unavailable(ActaError):
    """The server did not answer, despite retries. The request may have been applied."""

    _retry_after = 0.0


class CallTimedOut(Unavailable, TimeoutError):
    """The call reached its time limit without an answer. The request may have been applied."""


class UnsavableResult(ActaError):
    """A step's result cannot be saved. The job fails for good, because another attempt would only repeat the work.

    The same goes for a handler's output. It is a business failure, with the code `ActaError` if the value has no JSON
    form and `invalid-outcome` if the server refuses it. Where a job queue retries such a job, the attempt fails at
    once.
    """

    _code = "ActaError"


class Undecryptable(ActaError, ValueError):
    """An encrypted value is damaged, or its key is missing."""


class MissingKey(Undecryptable):
    """A value was encrypted with a key that this client does not have."""


class TooLarge(ValueError):
    """The server would refuse an encrypted value for its size."""


class FinalFailure(ActaError):
    """A mistake in the handler that no retry can cure. The job fails for good, even if this is caught."""

    def __init__(self, message: str, code: str) -> None:
        super().__init__(message)
        self.code = code


class Uncommitted(ActaError):
    """A run or a step would end or go on, although the transaction of a step inside it has not committed."""


class ProcessDied(ActaError):
    """The isolated process of a handler has ended without an outcome."""

    def __init__(self, cause: str, returncode: int) -> None:
        super().__init__(f"the handler's process has died ({cause})")
        self.returncode = returncode
        self.code = cause.replace(" ", "-")


class BadAttachment(ActaError):
    """A downloaded file does not match its digest, or has a name that is unsafe to save it under."""


class LeaseLost(ActaError):
    """The item no longer belongs to this robot. Another robot may be working on it."""


class Cancelled(ActaError):
    """An operator cancelled the item, or the worker's grace period has ended."""


class AttemptTimedOut(Cancelled):
    """The attempt has passed its timeout, and counts as failed."""


class LoopEnded(ActaError):
    """The application's event loop has cancelled a handler during a shutdown."""


class JobFailed(ActaError):
    """The job whose result was awaited failed or was cancelled."""

    def __init__(self, job: Job) -> None:
        failure = parse_failure(job.raw)
        super().__init__(f"{job.id} {job.state}" + (f": {failure.message}" if failure else ""))
        self.job = job


class Suspend(BaseException):
    """Leaves a handler for a durable wait. `except Exception` does not catch it."""

    def __init__(self, choose_outcome: Callable[[], dict[str, Any]], is_recorded: bool = False) -> None:
        super().__init__("the job is waiting; raise this again if you catch it")
        self.choose_outcome = choose_outcome
        # Whether the job will wait even if this exception never reaches the worker.
        self.is_recorded = is_recorded


def ungroup(error: BaseException) -> BaseException:
    """Find the exception that decides the outcome among those that a task group has wrapped."""
    if not isinstance(error, EXCEPTION_GROUP):
        return error
    members = [ungroup(member) for member in error.exceptions]
    for kind in (UnsavableResult, FinalFailure, Cancelled, LeaseLost):
        for member in members:
            if isinstance(member, kind):
                return member
    failures = [member for member in members if not isinstance(member, Suspend)]
    return (failures or members)[0] if all(isinstance(member, BusinessException) for member in failures) else error


def causes(error: BaseException) -> Iterator[BaseException]:
    """The error, those that it was raised from, and the members of groups among them."""
    pending, seen = [error], set()
    while pending:
        if id(error := pending.pop()) not in seen:
            seen.add(id(error))
            yield error
            pending += error.exceptions if isinstance(error, EXCEPTION_GROUP) else ()
            pending += [] if error.__cause__ is None else [error.__cause__]
