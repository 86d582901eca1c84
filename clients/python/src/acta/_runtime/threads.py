"""Blocking work of coroutines. It has its own threads, because the application may have filled asyncio's pool."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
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

_file_threads = PerProcess(lambda: ThreadPoolExecutor(_MAX_THREADS, "acta-files"))
# The inboxes of the idle request threads.
_idle: PerProcess[list[SimpleQueue[Callable[[], None]]]] = PerProcess(list)


def current_runner() -> Runner:
    """The current task, or else the current thread."""
    return (asyncio._get_running_loop() and asyncio.current_task()) or threading.current_thread()


async def on_file_thread(work: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`."""
    return await asyncio.get_running_loop().run_in_executor(_file_threads.get(), copy_context().run, work)


def wake(waiters: list[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)


def start_daemon(name: str, work: Callable[[], T]) -> Future[T]:
    def run() -> None:
        try:
            result.set_result(work())
        except BaseException as error:
            result.set_exception(error)

    result: Future[T] = Future()
    threading.Thread(target=run, name=name, daemon=True).start()
    return result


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
