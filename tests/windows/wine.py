"""Starts and finds the Linux processes of Windows programs."""

import os
import signal
from contextlib import suppress
from pathlib import Path

from conftest import LAUNCHER

# It precedes a program's command, whose process id the functions below then take.
MARKED = ["sh", "-c", 'ACTA_TEST_PROGRAM=$$ exec "$@"', "sh", *LAUNCHER]


def processes_of(pid):
    """The Linux processes of a program and its descendants, with their command lines.

    Wine gives them other ids and parents than Linux does, but each keeps the program's Linux environment.
    """
    found = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if f"ACTA_TEST_PROGRAM={pid}".encode() in (folder / "environ").read_bytes().split(b"\0"):
                found[int(folder.name)] = (folder / "cmdline").read_bytes()
    return found


def servers_of(pid):
    return [server for server, command in processes_of(pid).items() if b"private-server" in command]


def kill_all(pid):
    for process in processes_of(pid):
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
