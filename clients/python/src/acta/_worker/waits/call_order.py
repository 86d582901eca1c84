"""Tells whether an async call of a name is bound to come after the last one, or only happens to in this run."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar
from itertools import count
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet, ref

from ..._runtime.threads import Runner, current_runner

# Numbers the returns of calls.
_moments = count(1)
# The last return in the handler's own task. A task inherits it, which shows what had returned before its creation.
_inherited: ContextVar[int] = ContextVar("acta.last_return", default=0)

# For each task or future that goes on from a call, those that await it.
Chain = dict["asyncio.Future[Any]", list["asyncio.Future[Any]"]]


class Return(NamedTuple):
    moment: int
    # The tasks and futures that go on from the call. None if the handler's own task has awaited it directly.
    chain: WeakSet[Any] | None


class CallOrder:
    """`owner` is the handler's own task. `caller` is the one that has made a call, which another task may run."""

    def __init__(self) -> None:
        # For each task, the first return at which it existed.
        self._seen_at: WeakKeyDictionary[Any, int] = WeakKeyDictionary()
        # The futures that a task was awaiting at an earlier return.
        self._awaited: WeakSet[Any] = WeakSet()

    def note_return(self, owner: Runner | None, caller: ref[Runner]) -> Return:
        moment = next(_moments)
        if current_runner() is owner:
            _inherited.set(moment)
            return Return(moment, None)
        chain = _chain(owner, caller())
        awaited = [future for future, waiters in chain.items() if any(map(_is_task, waiters))]
        # A task creates no others while it awaits, so one look is enough for all the branches of a `gather`.
        if not self._awaited.issuperset(awaited):
            self._awaited.update(awaited)
            for task in asyncio.all_tasks():
                self._seen_at.setdefault(task, moment)
        return Return(moment, WeakSet(chain))

    def is_parallel(self, last: Return, owner: Runner | None, caller: ref[Runner]) -> bool:
        """Whether the current task could have come here without the return of the last call."""
        current = current_runner()
        if last.chain is None:
            return current is not owner and _inherited.get() < last.moment
        chain = _chain(owner, caller())
        strangers = [future for future in chain if future not in last.chain and future is not owner]
        if any(waiter in last.chain and not _is_task(waiter) for future in strangers for waiter in chain[future]):
            return True  # One `gather` or task group awaits both calls.
        if owner not in last.chain:
            # The handler was not awaiting the last call, so only the tasks that did may go on from it.
            if _is_task(owner) and last.chain.isdisjoint(chain):
                return True
            strangers = [future for future in strangers if future in (current, caller())]
        return any(self._seen_at.get(future, last.moment + 1) <= last.moment for future in strangers)


def _is_task(runner: object) -> bool:
    return isinstance(runner, asyncio.Task)


def _chain(owner: Runner | None, caller: Runner | None) -> Chain:
    """From the current task and the caller up to the handler's own task."""
    found: Chain = {}
    unvisited: list[Any] = [current_runner(), caller]
    while unvisited:
        if isinstance(future := unvisited.pop(), asyncio.Future) and future not in found:
            referred = () if future is owner else _referred_to_by(future)
            found[future] = [each for each in referred if isinstance(each, asyncio.Future) and each is not future]
            unvisited.extend(found[future])
    return found


def _referred_to_by(future: asyncio.Future[Any]) -> Iterator[Any]:
    """What its callbacks refer to, including its waiters. Before Python 3.14, asyncio has no public way to tell."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        waiter = getattr(callback, "__self__", None)  # A task, or a `TaskGroup`.
        yield getattr(waiter, "_on_completed_fut", waiter)
        yield from getattr(callback, "args", ())  # `wait_for`
        for cell in getattr(callback, "__closure__", None) or ():  # `gather`, `wait` and `shield`
            with suppress(ValueError):  # The cell is empty.
                yield cell.cell_contents
