"""Keeps state with the process that created it, across forks."""

import os
import sys
import traceback
from collections.abc import Callable
from typing import Generic, NoReturn, TypeVar

from .._model.errors import ActaError

T = TypeVar("T")

_forks = 0


def at_fork(**hooks: Callable[[], object]) -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(**hooks)


def _count_fork() -> None:
    global _forks
    _forks += 1


at_fork(after_in_child=_count_fork)


def _current() -> tuple[int, int]:
    # Native code can fork without running the hooks, and a descendant can get the pid of an ancestor that has exited.
    return os.getpid(), _forks


class Owner:
    """The process that created an object."""

    def __init__(self) -> None:
        self._process = _current()

    @property
    def forked(self) -> bool:
        """Whether the caller is a forked child of that process."""
        return self._process != _current()

    def require(self, what: str) -> None:
        if self._process != (os.getpid(), _forks):
            raise ActaError(
                f"{what} belongs to process {self._process[0]}, and a forked child cannot use it; "
                "return the child's result to that process"
            )


class PerProcess(Generic[T]):
    """A value that each process creates for itself.

    There is no lock, because a fork could copy it while it is held. Inherited values stay referenced, so that a fork
    does not run their finalisers.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[tuple[int, int], T] = {}

    def get(self) -> T:
        try:
            return self._values[os.getpid(), _forks]
        except KeyError:
            pass
        return self._values.setdefault(_current(), self._create())

    def set(self, value: T) -> None:
        self._values[_current()] = value


def exit_child(error: BaseException | None) -> NoReturn:
    """End a child that was forked off the main thread, with the status that the interpreter would give it."""
    status = 1
    try:
        code = error.code if isinstance(error, SystemExit) else error
        if code is None or isinstance(code, int):
            status = code or 0
        elif isinstance(code, BaseException):
            traceback.print_exception(code)
        else:
            print(code, file=sys.stderr)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
