"""Lets one coroutine serve both a blocking call and an async one. For a blocking call it never suspends."""

from collections.abc import Coroutine
from typing import Any, TypeVar, cast

T = TypeVar("T")

# What a stage of a blocking call returns when it finds that its caller will await it.
GOES_ASYNC = object()


def complete(stage: Coroutine[Any, Any, T]) -> T:
    """Run a stage without an event loop."""
    try:
        stage.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("a blocking call has suspended")
