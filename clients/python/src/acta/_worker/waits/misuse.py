"""Ends the run at a wrong call of a step, a spawn or a wait. A handler that caught the error would skip that call."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import wraps
from typing import Any, ParamSpec, TypeVar, cast

from ..attempt import Attempt
from . import steps

P = ParamSpec("P")
T = TypeVar("T")


class Guard(AbstractContextManager["Guard"]):
    """Not a `contextmanager`, which cannot pass on an error that is a frozen dataclass."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, TypeError | ValueError) and not self._attempt.unsaved.is_failure(error):
            steps.end_run(self._attempt, self._attempt.history.scope, error)


def ends_run(method: Callable[P, T]) -> Callable[P, T]:
    """For a method of an item. It also covers Python's own error for an unknown or missing argument."""

    @wraps(method)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        try:
            return method(*arguments, **options)
        except (TypeError, ValueError):
            with Guard(cast(Any, arguments[0])._attempt):
                raise

    return call


def needs_name(example: str) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Like `ends_run`, for a wait. Python's own error for the missing name would not show the fix."""

    def decorate(method: Callable[P, T]) -> Callable[P, T]:
        @wraps(method)
        def call(*arguments: P.args, **options: P.kwargs) -> T:
            if options.get("step") is None:
                raise TypeError(
                    f"every wait needs a name, as in `{example}`; "
                    "jobs in flight keep their deadlines and signals when you add it"
                )
            return method(*arguments, **options)

        return ends_run(call)

    return decorate


def check_function(name: str, work: object) -> None:
    if not callable(work):
        raise TypeError(f"the step {name!r} needs a function, not a {type(work).__name__}; pass `lambda: work(...)`")
