"""Blocking work of coroutines. It has its own threads, because the application may have filled asyncio's pool."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Any, TypeVar

from .process import PerProcess

T = TypeVar("T")
Runner = asyncio.Task[Any] | threading.Thread

# They are started only when needed, and mostly wait.
_MAX_THREADS = 32


def current_runner() -> Runner:
    """The current task, or else the current thread."""
    return (asyncio._get_running_loop() and asyncio.current_task()) or threading.current_thread()


class Threads:
    def __init__(self, name: str) -> None:
        self._pool = PerProcess(lambda: ThreadPoolExecutor(_MAX_THREADS, name))

    async def run(self, work: Callable[[], T]) -> T:
        """Like `asyncio.to_thread`."""
        return await asyncio.get_running_loop().run_in_executor(self._pool.get(), copy_context().run, work)


# Two pools, so that slow files cannot keep other calls from connecting.
file_threads = Threads("acta-files")
connection_threads = Threads("acta-connect")
