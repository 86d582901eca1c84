"""A child process with its descendants, which end together."""

import multiprocessing
import os
import signal
import subprocess
import sys
from contextlib import suppress


def lead() -> None:
    """In the child: start a group."""
    if sys.platform != "win32":
        os.setsid()
    if sys.platform == "linux" and (parent := multiprocessing.parent_process()):
        import fcntl

        # The kernel kills the group when the parent's end of this pipe closes, even while a handler holds the GIL.
        fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)


def kill(leader: int) -> None:
    if sys.platform == "win32":
        subprocess.run(["taskkill", "/T", "/F", "/PID", str(leader)], capture_output=True, check=False)
    else:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(leader, signal.SIGKILL)


def is_reaped(pid: int) -> bool:
    try:
        if sys.platform != "win32":
            os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False


def describe_exit(status: int) -> str:
    """In the words of `orchestrator worker`, so that such failures have the same codes."""
    return f"killed by signal {-status}" if status < 0 else f"exit code {status}"
