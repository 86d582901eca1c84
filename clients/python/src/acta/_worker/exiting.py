"""Lets a process end although handlers, whose jobs have been given back, have left work running."""

import concurrent.futures.thread
import multiprocessing
import os
import threading
from collections.abc import Callable
from functools import partial

from .._runtime.logger import logger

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
