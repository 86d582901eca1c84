"""Tells an unnamed sleep whether the code that calls it has changed."""

import hashlib
import sys
from functools import lru_cache
from types import CodeType

_OWN_MODULES = __name__.partition(".")[0] + "."


def call_site() -> str:
    """The line from which the application has called this package, and a digest of the function that has it."""
    frame = sys._getframe()
    while frame.f_back and frame.f_globals.get("__name__", "").startswith(_OWN_MODULES):
        frame = frame.f_back
    return f"{frame.f_lineno}:{_digest(frame.f_code)}"


@lru_cache(maxsize=256)
def _digest(code: CodeType) -> str:
    """Not of the source file, which a deploy may have replaced since it was loaded."""
    parts = (code.co_code, code.co_names, code.co_varnames, _describe(code.co_consts))
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def _describe(constant: object) -> str:
    """Like `repr`, without what differs between processes: addresses, paths and the order of a set."""
    if isinstance(constant, CodeType):
        return _digest(constant)
    if isinstance(constant, frozenset):
        return repr(sorted(map(_describe, constant)))
    if isinstance(constant, tuple):
        return repr(tuple(map(_describe, constant)))
    return repr(constant)
