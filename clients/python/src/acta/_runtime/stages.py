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
    except RuntimeError as error:
        # A coroutine cannot pass on a StopIteration, such as that of a hook's `next`. A blocking call can.
        if error.args == ("coroutine raised StopIteration",) and error.__cause__:
            raise error.__cause__ from None
        raise
    raise AssertionError("a blocking call has suspended")
