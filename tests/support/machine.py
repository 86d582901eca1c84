"""A program and all its descendants, which can be frozen or killed together like a machine.

PostgreSQL's processes leave their parent and their process group, so a supervisor adopts them. It kills them when it
gets SIGTERM, as it does if the test dies.
"""

import ctypes
import os
import signal
import sys
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from .processes import ENVIRONMENT, as_user, spawn
from .waiting import DEADLINE_S

PR_SET_CHILD_SUBREAPER = 36


class Machine:
    def __init__(self, command, user, folder, log):
        supervisor = [sys.executable, "-m", __name__, "setpriv", *as_user(user), "env", "-u", "PYTHONPATH"]
        environment = {**ENVIRONMENT, "PYTHONPATH": str(Path(__file__).parents[1])}
        with open(log, "ab") as output:
            options = {"cwd": folder, "env": environment, "stdout": output, "stderr": output}
            self.supervisor = spawn([*supervisor, *command], "TERM", start_new_session=True, **options)

    def freeze(self):
        signal_descendants(self.supervisor.pid, signal.SIGSTOP)

    def thaw(self):
        signal_descendants(self.supervisor.pid, signal.SIGCONT)

    def kill(self):
        self.supervisor.terminate()
        self.supervisor.wait(DEADLINE_S)


def descendants(ancestor):
    children = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            parent = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children[int(parent)].append(int(pid))
    found = children[ancestor]
    for pid in found:
        found.extend(children[pid])
    return set(found)


def signal_descendants(ancestor, number):
    """Looks again after each pass, because a process may have forked meanwhile."""
    signalled = set()
    while pids := descendants(ancestor) - signalled:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        signalled |= pids


def supervise(command):
    def power_off(*_):
        # All stop first, so that none can react to the death of another.
        signal_descendants(os.getpid(), signal.SIGSTOP)
        signal_descendants(os.getpid(), signal.SIGKILL)

    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    signal.signal(signal.SIGTERM, power_off)
    os.posix_spawnp(command[0], command, os.environ, setsigmask=[])
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    with suppress(ChildProcessError):
        while True:
            os.wait()


if __name__ == "__main__":
    supervise(sys.argv[1:])
