"""Restarts a development worker's processes when the code changes."""

import time
from collections.abc import Callable
from typing import Protocol

from .._runtime.logger import logger
from .._worker.shutdown import Shutdown
from .supervisor import Work, supervise

_TICK = 0.05


class Sources(Protocol):
    def have_changed(self) -> bool:
        """Once it is true, it stays true."""


def supervise_with_reloads(work: Work, processes: int, watch: Callable[[], Sources]) -> int:
    """`watch` is called before each start, so that no change after the import goes unseen."""

    def should_stop() -> bool:
        return shutdown.requested or sources.have_changed()

    with Shutdown() as shutdown:
        while True:
            sources = watch()
            status = supervise(work, processes, False, should_stop)
            if not should_stop():
                logger.error("the worker has stopped, and starts again when the code changes")
            while not should_stop():
                time.sleep(_TICK)
            if shutdown.requested:
                return status
            logger.info("the code has changed; reloading")
