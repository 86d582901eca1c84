"""Blocking work of coroutines. It has its own threads, because the application may have filled asyncio's pool."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, TypeVar

from .process import PerProcess

T = TypeVar("T")
Runner = asyncio.Task[Any] | threading.Thread

# They are started only when needed, and mostly wait.
_MAX_THREADS = 32
_IDLE_SECONDS = 10.0


def current_runner() -> Runner:
    """The current task, or else the current thread."""
    return (asyncio._get_running_loop() and asyncio.current_task()) or threading.current_thread()


class Threads:
    def __init__(self, name: str) -> None:
        self._pool = PerProcess(lambda: ThreadPoolExecutor(_MAX_THREADS, name))

    async def run(self, work: Callable[[], T]) -> T:
        """Like `asyncio.to_thread`."""
        return await asyncio.get_running_loop().run_in_executor(self._pool.get(), copy_context().run, work)


file_threads = Threads("acta-files")

# The inboxes of the idle request threads.
_idle: PerProcess[list[SimpleQueue[Callable[[], None]]]] = PerProcess(list)


def start_request(work: Callable[[], None]) -> None:
    """Run it at once, in the caller's context. Unlike an executor's thread, one in a long poll delays no exit."""
    try:
        inbox = _idle.get().pop()
    except IndexError:
        inbox = SimpleQueue()
        threading.Thread(target=_serve, args=[inbox], name="acta-http", daemon=True).start()
    inbox.put(partial(copy_context().run, work))


def _serve(inbox: SimpleQueue[Callable[[], None]]) -> None:
    idle = _idle.get()
    while True:
        try:
            inbox.get(timeout=_IDLE_SECONDS)()
            idle.append(inbox)
        except Empty:
            with suppress(ValueError):  # A caller has just taken it.
                return idle.remove(inbox)
