"""A child process with its descendants, which end together."""

import multiprocessing
import os
import signal
import subprocess
import sys
import uuid
from contextlib import suppress
from pathlib import Path


def new_marker() -> str:
    """The name of an environment variable, by which a child's descendants are found once they are orphans."""
    return f"ACTA_CHILD_{uuid.uuid4().hex}"


def lead(marker: str) -> None:
    """In the child: start a group."""
    os.environ[marker] = "1"
    if sys.platform != "win32":
        os.setsid()
    if sys.platform == "linux" and (parent := multiprocessing.parent_process()):
        import fcntl

        # The kernel kills the group when the parent's end of this pipe closes, even while a handler holds the GIL.
        fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)


def kill(leader: int, marker: str) -> None:
    if sys.platform == "win32":
        subprocess.run(["taskkill", "/T", "/F", "/PID", str(leader)], capture_output=True, check=False)
    else:
        # A child that is still starting is in this process's group.
        seen = {leader, os.getpgrp()}
        # The search comes first, because the leader's death cuts the line to its descendants.
        groups = [*(_groups_of_descendants(leader, marker) - seen), leader]
        while groups:
            for group in groups:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(group, signal.SIGKILL)
            seen.update(groups)
            groups = list(_groups_of_descendants(leader, marker) - seen)


def _groups_of_descendants(leader: int, marker: str) -> set[int]:
    """Some descendants, such as browsers, start groups of their own. These can be found only on Linux."""
    children: dict[int, list[int]] = {}
    group_of, found = {}, [leader]
    for pid in _process_ids():
        with suppress(OSError, ValueError):  # It has ended, or is another user's.
            _, parent, group, *_ = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(parent), []).append(pid)
            group_of[pid] = int(group)
            if f"{marker}=".encode() in Path(f"/proc/{pid}/environ").read_bytes():
                found.append(pid)
    for pid in found:
        found.extend(children.pop(pid, []))
    # A group outside this process's namespace shows as 0.
    return {group_of[pid] for pid in found if group_of.get(pid)}


def _process_ids() -> list[int]:
    with suppress(OSError):
        # The ids of a /proc that belongs to another namespace would name other processes here.
        if sys.platform == "linux" and os.readlink("/proc/self") == str(os.getpid()):
            return [int(name) for name in os.listdir("/proc") if name.isdecimal()]
    return []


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
