"""A child process with its descendants, which end together."""

import os
import signal
import subprocess
import sys
import uuid
from contextlib import suppress
from multiprocessing.connection import Connection
from multiprocessing.spawn import get_executable

from ..._transport.mark import unmarked
from . import descendants


def new_marker() -> str:
    """The name of an environment variable, by which a child's descendants are found once they are orphans."""
    return f"ACTA_CHILD_{uuid.uuid4().hex}"


def lead(marker: str, lifeline: Connection) -> None:
    """In the child: start a group."""
    os.environ[marker] = "1"
    if sys.platform != "win32":
        os.setsid()
    if sys.platform == "linux":
        import fcntl

        # The kernel kills the group when the other end of this pipe closes, even while a handler holds the GIL.
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)


def kill(leader: int, marker: str) -> None:
    if sys.platform == "win32":
        subprocess.run(["taskkill", "/T", "/F", "/PID", str(leader)], capture_output=True, check=False)
    else:
        descendants.kill(leader, marker)


class Guard:
    """On Linux, a small process that kills a child with its descendants if the worker dies.

    The child cannot do that while a handler holds the GIL, and the kernel would kill only its group.
    """

    def __init__(self, leader: int, marker: str, lifeline: Connection) -> None:
        """The guard holds `lifeline` open too, so that the kernel leaves the child to it."""
        self._process: subprocess.Popen[bytes] | None = None
        # A frozen or zipped application has no such program.
        if sys.platform == "linux" and not hasattr(sys, "frozen") and os.path.isfile(descendants.__file__):
            command = [get_executable(), "-I", "-S", descendants.__file__, str(leader), marker]
            with suppress(OSError):
                self._process = subprocess.Popen(
                    command,
                    stdin=subprocess.PIPE,
                    pass_fds=[lifeline.fileno()],
                    start_new_session=True,
                    env=unmarked(os.environ),
                )

    def dismiss(self) -> None:
        if self._process:
            with self._process as process:
                process.kill()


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
