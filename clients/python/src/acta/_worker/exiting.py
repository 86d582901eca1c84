"""Lets a process end although handlers, whose jobs have been given back, have left work running."""

import asyncio
import concurrent.futures.thread
import multiprocessing
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from typing import Any, TypeVar

from .._runtime.logger import logger
from .._runtime.loops import jobs_of
from .._runtime.threads import start_daemon

T = TypeVar("T")

_LOG_TIME = 0.1


def disown_pool_threads() -> None:
    """At its exit, Python waits even for the daemon threads of pools, such as those of `asyncio.to_thread`.

    There is no public way to prevent that. Handlers run on daemon threads, so the threads that they start are
    daemons too.
    """
    awaited = getattr(concurrent.futures.thread, "_threads_queues", {})
    for thread in threading.enumerate():
        if thread.daemon:
            awaited.pop(thread, None)


def keep_handler_threads_apart(loop: asyncio.AbstractEventLoop) -> None:
    """On an application's loop, run the `asyncio.to_thread` calls of handlers on daemon threads.

    Otherwise both `asyncio.run` and the interpreter would wait for that work.
    """
    # There is no public way to read it, and uvloop has none at all.
    current = getattr(loop, "_default_executor", None)
    if not isinstance(current, _SplitExecutor):
        loop.set_default_executor(_SplitExecutor(current or ThreadPoolExecutor(thread_name_prefix="asyncio")))


class _SplitExecutor(ThreadPoolExecutor):
    """Runs the work of handlers on its own threads, and passes on the application's."""

    def __init__(self, of_application: ThreadPoolExecutor) -> None:
        super().__init__(getattr(of_application, "_max_workers", None), "acta-handler-work")
        self._of_application = of_application

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        if not jobs_of(copy_context()):
            return self._of_application.submit(function, *args, **kwargs)
        # A pool's new thread is a daemon only if the thread that submits work is one.
        return start_daemon("acta-submit", partial(super().submit, function, *args, **kwargs)).result()

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        super().shutdown(wait=False, cancel_futures=True)
        self._of_application.shutdown(wait, cancel_futures=cancel_futures)


def exit_within(seconds: float, status: Callable[[], int]) -> None:
    """Force a stopping command to exit after `seconds`, even if its workers or exit handlers have not ended."""

    def force() -> None:
        for child in multiprocessing.active_children():
            child.kill()
        os._exit(status())

    # The warning has a thread of its own, because nobody may be reading the log.
    warn = partial(logger.warning, "exiting without waiting for the remaining threads and processes")
    for timer in threading.Timer(seconds - _LOG_TIME, warn), threading.Timer(seconds, force):
        timer.daemon = True
        timer.start()
