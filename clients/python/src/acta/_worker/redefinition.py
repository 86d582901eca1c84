"""Tells a notebook's cell that runs again from a second function that is given the same job name."""

import inspect
from types import CodeType, FrameType


def is_redefinition(new: object, old: object) -> bool:
    """Whether `new` has taken the place of `old` at the top level of a module, in a later run of that module's code."""
    if not (callable(new) and callable(old)):
        return False
    new, old = inspect.unwrap(new), inspect.unwrap(old)
    if not (inspect.isfunction(new) and inspect.isfunction(old)):
        return False
    if new.__globals__ is not old.__globals__ or new.__qualname__ != old.__qualname__:
        return False
    if not new.__qualname__.isidentifier():  # A lambda, a method, or what a factory returns.
        return False
    frame: FrameType | None = inspect.currentframe()
    while frame and not _contains(frame.f_code, new.__code__):
        frame = frame.f_back
    # One piece of code that defines both, as a module with a copied function does, has made a mistake.
    return frame is not None and not _contains(frame.f_code, old.__code__)


def _contains(outer: CodeType, code: CodeType) -> bool:
    """A function with type parameters is defined one level further in."""
    return any(inner is code or (inspect.iscode(inner) and _contains(inner, code)) for inner in outer.co_consts)
