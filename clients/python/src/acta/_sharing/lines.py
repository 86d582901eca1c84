"""Lets concurrent enqueues share a request, where each gets the result that it would get alone.

A call that comes while others to its queue are in flight joins a group, which a thread sends once the request before it
has ended. No caller sends for the others, so each can be cancelled or interrupted.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from .._model.errors import ApiError
from .request import Caller, Send, SharedRequest

# Far below the server's limits: more would gain little, and a refused request is repeated for each caller.
_MAX_ITEMS = 100
_MAX_BYTES = 512 * 1024
# How long a slow request may hold up later calls.
_MAX_WAIT = 0.025
# So few concurrent calls gain nothing by waiting for each other.
_MAX_UNSHARED_CALLS = 2
# After the server has refused to share, this many calls go alone. By then the queue's `maxBacklog` may be gone.
_CALLS_AFTER_REFUSAL = 200
# A lane has an order and may be locked, uploads take their time, and references reach the other items of a request.
_UNSHARED_FIELDS = {"lane", "attachments", "ref", "after"}


@dataclass
class _Group:
    callers: list[Caller] = field(default_factory=list)
    keys: set[str] = field(default_factory=set)
    size: int = 0
    ended: threading.Event = field(default_factory=threading.Event)

    def has_room(self, size: int) -> bool:
        return len(self.callers) < _MAX_ITEMS and self.size + size <= _MAX_BYTES


@dataclass
class _Line:
    """The calls in progress to one queue."""

    path: str
    # The end of the latest request.
    ahead: threading.Event
    calls: int = 0
    waiting: _Group | None = None
    # How many more calls must go alone.
    unshared: int = 0


class Sharing:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lines: dict[str, _Line] = {}

    @contextmanager
    def enter(self, call: Send, path: str, batch: list[dict[str, Any]], key: str | None) -> Iterator[Caller | None]:
        """Surround an enqueue. Yields a `Caller` if it must wait for a shared request, or None if it goes alone."""
        if key is not None or len(batch) != 1 or not _may_share(batch[0]) or self._is_stuck():
            yield None
            return
        ended = threading.Event()
        with self._lock:
            line = self._lines.setdefault(path, _Line(path, ended))
            line.calls += 1
            is_alone = line.calls <= _MAX_UNSHARED_CALLS or line.ahead.is_set() or line.unshared > 0
            line.unshared = max(line.unshared - 1, 0)
            if is_alone and not line.waiting:
                line.ahead = ended
        try:
            yield None if is_alone else self._join(call, line, Caller(batch[0], ended))
        finally:
            ended.set()
            with self._lock:
                line.calls -= 1
                if not line.calls:
                    self._lines.pop(path, None)

    def _is_stuck(self) -> bool:
        """Whether the lock stays held, as when a signal handler enqueues after interrupting the code that holds it."""
        if not self._lock.acquire(timeout=_MAX_WAIT):
            return True
        self._lock.release()
        return False

    def _join(self, call: Send, line: _Line, caller: Caller) -> Caller | None:
        size, ahead = len(caller.json), None
        with self._lock:
            group = line.waiting
            # Two jobs with one key would get other results from one request than from two.
            if size > _MAX_BYTES or (group and group.keys & caller.keys):
                return None
            if not (group and group.has_room(size)):
                group = line.waiting = _Group()
                ahead, line.ahead = line.ahead, group.ended
            group.callers.append(caller)
            group.keys |= caller.keys
            group.size += size
            if ahead:
                sender = threading.Thread(target=self._send, args=(call, line, group, ahead), daemon=True)
                sender.name = "acta-enqueue"
                try:
                    sender.start()
                except BaseException as error:
                    # Nobody may join a group that has no sender.
                    line.waiting, line.ahead = None, ahead
                    if isinstance(error, RuntimeError):  # There is no room for a thread, or the process is exiting.
                        return None
                    raise
        return caller

    def _send(self, call: Send, line: _Line, group: _Group, ahead: threading.Event) -> None:
        ahead.wait(_MAX_WAIT)
        with self._lock:
            if line.waiting is group:
                line.waiting = None
        callers = [caller for caller in group.callers if not caller.ended.is_set()]
        if line.unshared > 0 or len(callers) < 2:
            for caller in callers:
                caller.verdict.set_result(None)
            # Meanwhile the next group grows.
            group.callers[0].ended.wait(_MAX_WAIT)
        else:
            error = SharedRequest(call, line.path, callers).send()
            # The queue has a `maxBacklog`.
            if isinstance(error, ApiError) and error.field == "shared":
                with self._lock:
                    line.unshared = _CALLS_AFTER_REFUSAL
        group.ended.set()


def _may_share(item: dict[str, Any]) -> bool:
    return not item.keys() & _UNSHARED_FIELDS and item.get("onDuplicate") != "replace"
