"""The mark by which a private server finds the programs that handlers have started, once their worker was killed."""

import os
import secrets
from collections.abc import Mapping

from .._runtime.process import PerProcess

_VARIABLE = "ACTA_WORKER_MARK"

own_mark = PerProcess(lambda: secrets.token_hex(16))


def mark_new_programs() -> None:
    if os.environ.get(_VARIABLE) != (mark := own_mark.get()):
        os.environ[_VARIABLE] = mark


def unmarked(environment: Mapping[str, str]) -> dict[str, str]:
    """For a helper that has work to do after the worker's death."""
    return {name: value for name, value in environment.items() if name != _VARIABLE}
