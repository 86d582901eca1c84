"""Finds out, from another thread, whose code is running. asyncio has no public way to do all of this."""

import asyncio
import gc
import sys
import traceback
from concurrent.futures import thread as pool_threads
from contextvars import Context
from functools import partial
from types import BuiltinMethodType, FrameType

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
    frames = [frame for innermost in sys._current_frames().values() for frame, _ in traceback.walk_stack(innermost)]
    contexts = [context for context in map(_context_entered_by, frames) if isinstance(context, Context)]
    return {job_id for context in contexts for job_id in jobs_of(context)}


def _context_entered_by(frame: FrameType) -> object:
    if frame.f_globals.get("__name__") == "asgiref.sync":
        return frame.f_locals.get("context")
    if frame.f_code is pool_threads._WorkItem.run.__code__ and (work := frame.f_locals.get("self")):
        function = work.task[0] if hasattr(work, "task") else work.fn  # Python 3.14 has `task`.
        if isinstance(function, partial) and isinstance(function.func, BuiltinMethodType):
            return function.func.__self__
    return None
