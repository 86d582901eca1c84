"""Kills a child process with all its descendants.

It is also a program, which does so once its standard input closes. So it imports little, and nothing of this package.
"""

import os
import signal
import sys
from contextlib import suppress


def kill(leader: int, marker: str) -> None:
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


def kill_marked(variable: str) -> None:
    """Kill the processes that have this `NAME=VALUE`, and their descendants. Others may share their groups."""
    seen: set[int] = set()
    while found := _family([], variable).keys() - seen:
        for pid in found:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        seen |= found


def _groups_of_descendants(leader: int, marker: str) -> set[int]:
    """Some descendants, such as browsers, start groups of their own."""
    # A group outside this process's namespace shows as 0.
    return set(_family([leader], f"{marker}=").values()) - {0}


def _family(roots: list[int], variable: str) -> dict[int, int]:
    """The roots, the processes with the variable, and their descendants, each with its group. It needs Linux."""
    children: dict[int, list[int]] = {}
    group_of, found = {}, list(roots)
    for pid in _process_ids():
        with suppress(OSError, ValueError):  # It has ended, or is another user's.
            _, parent, group, *_ = _read(pid, "stat").rpartition(b")")[2].split()
            children.setdefault(int(parent), []).append(pid)
            group_of[pid] = int(group)
            if variable.encode() in _read(pid, "environ"):
                found.append(pid)
    for pid in found:
        found.extend(children.pop(pid, []))
    return {pid: group_of[pid] for pid in found if pid in group_of}


def _process_ids() -> list[int]:
    with suppress(OSError):
        # The ids of a /proc that belongs to another namespace would name other processes here.
        if sys.platform == "linux" and os.readlink("/proc/self") == str(os.getpid()):
            return [int(name) for name in os.listdir("/proc") if name.isdecimal()]
    return []


def _read(pid: int, name: str) -> bytes:
    with open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()


if __name__ == "__main__":
    sys.stdin.buffer.read()
    kill(int(sys.argv[1]), sys.argv[2])
