"""Finds the task that has handed work to the current thread, as with `asyncio.to_thread` or `sync_to_async`."""

from __future__ import annotations

import asyncio
import sys
import threading
from concurrent.futures import Future
from contextlib import suppress
from traceback import walk_stack
from typing import Any
from weakref import WeakKeyDictionary, ref

from ..._runtime.threads import Runner
from .call_order import callbacks_of, woken_by

_Work = Future[Any] | asyncio.Future[Any]

# The modules whose frames hold the future of a thread's work, as `future` or `self.future`.
_POOLS = ("concurrent.futures.", "asgiref.", "anyio.")
# How long a thread waits for the loop's next turn. There is a limit because the loop may be blocked on that thread.
_TURN_PATIENCE = 0.5
# The callbacks through which one task awaits several threads at once.
_JOINS = ("gather.", "_wait.")


class ThreadCallers:
    def __init__(self) -> None:
        # A thread's work keeps its caller, even once that task has stopped awaiting it.
        self._callers: WeakKeyDictionary[_Work, ref[Runner]] = WeakKeyDictionary()

    def find(self, loop: asyncio.AbstractEventLoop) -> ref[Runner]:
        """The task that awaits only the current thread, or else that thread."""
        if (work := _current_work()) is None:
            return ref(threading.current_thread())
        if work not in self._callers:
            if not (task := _awaiting(work)):  # A thread can get here before its task has begun to await it.
                _await_turn(loop)
                task = _awaiting(work)
            self._callers[work] = ref(task or threading.current_thread())
        return self._callers[work]


def _current_work() -> _Work | None:
    """The future that this thread is to complete."""
    for frame, _ in walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__", "").startswith(_POOLS):
            names = frame.f_locals
            if isinstance(work := getattr(names.get("self"), "future", names.get("future")), Future | asyncio.Future):
                return work
    return None


def _awaiting(work: _Work) -> asyncio.Task[Any] | None:
    found = [work]
    for future in found:
        if isinstance(future, asyncio.Task):
            return future
        is_joined = any(getattr(each, "__qualname__", "").startswith(_JOINS) for each in callbacks_of(future))
        if future is work or not is_joined:  # anyio awaits its one future through `asyncio.wait`.
            found.extend([each for each in woken_by(future) if isinstance(each, asyncio.Future) and each not in found])
    return None


def _await_turn(loop: asyncio.AbstractEventLoop) -> None:
    with suppress(RuntimeError):  # The loop is closed.
        loop.call_soon_threadsafe((has_turned := threading.Event()).set)
        has_turned.wait(_TURN_PATIENCE)
