"""The mark by which a private server or a supervisor finds the programs of a worker that was killed."""

import os
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from .._runtime.process import PerProcess

_VARIABLE = "ACTA_WORKER_MARK"

own_mark = PerProcess(lambda: secrets.token_hex(16))
is_supervised = PerProcess(lambda: False)


@contextmanager
def marking_child() -> Iterator[str]:
    """For a supervisor. Yields a new `NAME=VALUE` that a worker has from its start, so that its forks show it too."""
    earlier = os.environ.get(_VARIABLE)
    os.environ[_VARIABLE] = mark = secrets.token_hex(16)
    try:
        yield f"{_VARIABLE}={mark}"
    finally:
        del os.environ[_VARIABLE]
        if earlier:
            os.environ[_VARIABLE] = earlier


def adopt_supervisors_mark() -> None:
    own_mark.set(os.environ[_VARIABLE])
    is_supervised.set(True)


def mark_new_programs() -> None:
    if os.environ.get(_VARIABLE) != (mark := own_mark.get()):
        os.environ[_VARIABLE] = mark


def unmarked(environment: Mapping[str, str]) -> dict[str, str]:
    """For a helper that has work to do after the worker's death."""
    return {name: value for name, value in environment.items() if name != _VARIABLE}
