"""Keeps several worker processes running, and in development restarts them when the code changes."""

import multiprocessing
import sys
import time
from collections.abc import Callable
from multiprocessing import resource_tracker
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess

from .._runtime.clock import monotonic
from .._runtime.logger import explain_exit, logger
from .._transport.mark import adopt_supervisors_mark, marking_child
from .._worker.isolation.descendants import kill_marked
from .._worker.shutdown import Shutdown

FAILED = 1
# A restart would not help.
MISCONFIGURED = 2

Work = Callable[[Callable[[], bool], int], int]
"""Takes a function that says whether to stop, and the exit status for a failure to load. Returns an exit status."""
Watch = Callable[[], Callable[[], bool]]
"""Begins to watch the sources. The function that it returns says whether they have changed."""

_TICK = 0.05
_FIRST_PAUSE = 0.5
_MAX_PAUSE = 30.0

# Not `fork`: each process imports the application itself, so none inherits a database connection.
_CONTEXT = multiprocessing.get_context("spawn")


def supervise(work: Work, count: int, until_idle: bool, should_stop: Callable[[], bool] = lambda: False) -> int:
    """Return the exit status once all processes have ended. A second signal kills them."""
    # The processes stop when this pipe closes, which also happens if this process is killed. It works on Windows too.
    lifeline, held = _CONTEXT.Pipe(duplex=False)
    slots, status = [_Slot(work, lifeline, until_idle) for _ in range(count)], 0
    try:
        with Shutdown() as shutdown:
            while slots:
                if shutdown.requested or status or should_stop():
                    held.close()
                for slot in list(slots):
                    if (ended := slot.tend(is_stopping=held.closed)) is not None:
                        slots.remove(slot)
                        status = max(status, ended)
                time.sleep(_TICK)
    finally:
        for slot in slots:
            slot.kill()
    return status


class _Slot:
    """A process and its replacements."""

    def __init__(self, work: Work, lifeline: Connection, until_idle: bool) -> None:
        self._arguments = (work, lifeline)
        self._until_idle = until_idle
        # Once a process has run, a replacement's failure to load may be temporary, as during a database's restart.
        self._load_failure = MISCONFIGURED
        self._process: BaseProcess | None = None
        self._start_at = monotonic()
        self._pause = _FIRST_PAUSE

    def tend(self, is_stopping: bool) -> int | None:
        """Start or replace the process as needed. Returns an exit status once there will be no other."""
        now = monotonic()
        if self._process is None:
            if is_stopping:
                return 0
            if now >= self._start_at:
                arguments, self._load_failure = (*self._arguments, self._load_failure), FAILED
                self._process = _CONTEXT.Process(target=_run, args=arguments, name="acta-worker")
                if sys.platform != "win32":  # All processes share it, so it must not get the mark of one.
                    resource_tracker.ensure_running()
                with marking_child() as self._mark:
                    self._process.start()
            return None
        if (status := self._process.exitcode) is None:
            return None
        if status == 0 and (is_stopping or self._until_idle):
            return status
        # They would go on beside the next run of their job.
        kill_marked(self._mark)
        pid, self._process = self._process.pid, None
        how = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
        if status == MISCONFIGURED or is_stopping or self._until_idle:
            explain_exit("process %s %s", pid, how)
            return MISCONFIGURED if status == MISCONFIGURED else FAILED
        if now - self._start_at > _MAX_PAUSE:
            self._pause = _FIRST_PAUSE
        logger.error("process %s %s; starting another in %g s", pid, how, self._pause)
        self._start_at, self._pause = now + self._pause, min(self._pause * 2, _MAX_PAUSE)
        return None

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.join()
            kill_marked(self._mark)


def _run(work: Work, lifeline: Connection, load_failure: int) -> None:
    def is_dismissed() -> bool:
        try:
            return lifeline.poll()
        except OSError:  # That is how Windows reports the closed pipe.
            return True

    adopt_supervisors_mark()
    try:
        sys.exit(work(is_dismissed, load_failure))
    except KeyboardInterrupt:
        sys.exit(FAILED)


def supervise_with_reloads(work: Work, processes: int, watch: Watch) -> int:
    """`watch` is called before each start, so that no change after the import goes unseen."""
    is_stale = False

    def should_stop() -> bool:
        nonlocal is_stale
        return shutdown.requested or (is_stale := is_stale or have_changed())

    with Shutdown() as shutdown:
        while True:
            have_changed, is_stale = watch(), False
            status = supervise(work, processes, False, should_stop)
            if not should_stop():
                logger.error("the worker has stopped, and starts again when the code changes")
            while not should_stop():
                time.sleep(_TICK)
            if shutdown.requested:
                return status
            logger.info("the code has changed; reloading")
