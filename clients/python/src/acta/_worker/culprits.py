"""Finds out, from another thread, whose code is running. asyncio has no public way to do all of this."""

import asyncio
import gc
import sys
import traceback
from collections.abc import Iterator
from concurrent.futures import thread as pool_threads
from contextvars import Context
from types import BuiltinMethodType

from .._runtime.loops import jobs_of


def place_of(thread: int) -> str:
    """The innermost calls of a running thread."""
    frame = sys._current_frames().get(thread)
    return "".join(traceback.format_stack(frame, limit=8)).rstrip() if frame else "an unknown place"


def jobs_on_loop(loop: asyncio.AbstractEventLoop) -> list[str] | None:
    """The jobs whose handler has started the task that the loop is running. None if it is not running a task."""
    if (task := asyncio.current_task(loop)) is None:
        return None
    parts = [task.get_context()] if hasattr(task, "get_context") else gc.get_referents(task)
    return next((jobs_of(part) for part in parts if isinstance(part, Context)), None)


def jobs_on_pool_threads() -> set[str]:
    """The jobs whose async handlers have work on a thread, as with `asyncio.to_thread` and `sync_to_async`."""
    return {job_id for context in _contexts_on_pool_threads() for job_id in jobs_of(context)}


def _contexts_on_pool_threads() -> Iterator[Context]:
    for innermost in sys._current_frames().values():
        for frame, _ in traceback.walk_stack(innermost):
            if frame.f_code is pool_threads._WorkItem.run.__code__ and (work := frame.f_locals.get("self")):
                # Python 3.14 keeps the function and its arguments in `task`.
                function, arguments, *_ = getattr(work, "task", None) or (work.fn, work.args)
                for part in (function, *arguments, getattr(function, "func", None), *getattr(function, "args", ())):
                    if isinstance(part, BuiltinMethodType) and isinstance(part.__self__, Context):
                        yield part.__self__
