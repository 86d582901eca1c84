"""Lets one coroutine serve both a blocking call and an async one. For a blocking call it never suspends."""

from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def complete(stage: Coroutine[Any, Any, T]) -> T:
    """Run a stage without an event loop."""
    try:
        stage.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")
