"""Tells whether an async call of a name is bound to come after the last one, or only happens to in this run."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar
from itertools import count
from typing import Any, NamedTuple
from weakref import ref

from ..._runtime.threads import Runner, current_runner

# Numbers the returns of calls.
_moments = count(1)
# The last return in the handler's own task. A task inherits it, which shows what had returned before its creation.
_inherited: ContextVar[int] = ContextVar("acta.last_return", default=0)


class Return(NamedTuple):
    moment: int
    # The tasks that go on from the call. None if the handler's own task has awaited it directly.
    branch: set[ref[Runner]] | None


class CallOrder:
    """`owner` is the handler's own task. `caller` is the one that has made a call, which another task may run."""

    def __init__(self) -> None:
        # For each task, the first return at which it existed.
        self._seen_at: dict[ref[Runner], int] = {}

    def note_return(self, owner: ref[Runner] | None, caller: ref[Runner]) -> Return:
        moment = next(_moments)
        if ref(current_runner()) == owner:
            _inherited.set(moment)
            return Return(moment, None)
        tasks: set[ref[Runner]] = set(map(ref, asyncio.all_tasks()))
        if not self._seen_at.keys() >= tasks:
            self._seen_at = {task: self._seen_at.get(task, moment) for task in tasks}
        return Return(moment, _branch(owner, caller))

    def is_parallel(self, last: Return, owner: ref[Runner] | None, caller: ref[Runner]) -> bool:
        """Whether the current task's branch existed when the last call returned, and was not awaiting that call."""
        current = ref(current_runner())
        if current == owner:
            return False
        if last.branch is None:
            return _inherited.get() < last.moment
        # Unless the handler was awaiting the last call, some tasks that go on from it are unknown.
        tasks = _branch(owner, caller) if owner in last.branch else {current, caller if caller() else current}
        strangers = tasks - last.branch - {owner}
        return any(task in self._seen_at and self._seen_at[task] <= last.moment for task in strangers)


def _branch(owner: ref[Runner] | None, caller: ref[Runner]) -> set[ref[Runner]]:
    """The current task, the caller, and the tasks that await those, up to the handler's own."""
    found: set[Any] = set()
    unvisited = [current_runner(), caller()]
    while unvisited:
        if isinstance(future := unvisited.pop(), asyncio.Future) and future not in found:
            found.add(future)
            if ref(future) != owner:
                unvisited.extend(_woken_by(future))
    return {ref(future) for future in found if isinstance(future, asyncio.Task)}


def _woken_by(future: asyncio.Future[Any]) -> Iterator[Any]:
    """What its callbacks refer to, including its waiters. Before Python 3.14, asyncio has no public way to tell."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        waiter = getattr(callback, "__self__", None)  # A task, or a `TaskGroup`.
        yield getattr(waiter, "_parent_task", waiter)
        yield from getattr(callback, "args", ())  # `wait_for`
        for cell in getattr(callback, "__closure__", None) or ():  # `gather`, `wait` and `shield`
            with suppress(ValueError):  # The cell is empty.
                yield cell.cell_contents
