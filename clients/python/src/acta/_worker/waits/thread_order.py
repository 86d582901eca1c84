"""Tells whether a call of a name is bound to come after the last one, where threads are involved.

A pool may run parallel branches on one thread, so only the thread that owns a scope counts as a single branch.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from contextvars import ContextVar

# The mark of a call on a blocking handler's own thread, or in any task of an async handler.
_OWN = object()
# The marks of the other calls that this context has made. Django's bridges hand them back to their callers.
_made: ContextVar[frozenset[object] | None] = ContextVar("acta.thread_marks", default=None)


def note_handlers_context() -> None:
    _made.set(frozenset())


class ThreadOrder:
    """Of one scope."""

    def __init__(self) -> None:
        # The thread of the handler, or the one that runs the step's function.
        self.owner: threading.Thread | None = None
        # For each name, the mark of its last call.
        self._marks: dict[tuple[str, ...], object] = {}

    def is_parallel(self, identity: tuple[str, ...], is_blocking: bool) -> bool:
        """Note a call, and return whether another branch may have made the last one of its name."""
        last, made = self._marks.get(identity), _made.get()
        if is_blocking and not _is_in_async_to_sync():
            self._marks[identity] = mark = _OWN if threading.current_thread() is self.owner else object()
        elif not is_blocking and asyncio._get_running_loop():
            self._marks[identity] = mark = _OWN
        else:
            # A thread cannot know which task awaits it, so only its context can show that it has made the last call.
            self._marks[identity] = mark = object()
            # A pool's own context, as under `run_in_executor`, would hand the mark on to other branches.
            if made is not None:
                _made.set(made - {last} | {mark})
        return last not in (None, mark) and last not in (made or ())


def _is_in_async_to_sync() -> bool:
    """Django's bridge runs the coroutine on another thread, and lends its caller's thread to all branches of that."""
    bridge = getattr(sys.modules.get("asgiref.sync"), "AsyncToSync", None)
    return bridge is not None and getattr(bridge.executors, "current", None) is not None
