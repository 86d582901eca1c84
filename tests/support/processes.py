"""Finding and running programs."""

import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
BINARY = os.path.abspath(os.environ.get("ACTA_TEST_ORCHESTRATOR", REPOSITORY / "target/debug/orchestrator"))
# Without the caller's settings, which could point a process at another database.
ENVIRONMENT = {name: os.environ[name] for name in ("PATH", "TMPDIR", "RUST_LOG") if name in os.environ}

# The kernel sends the parent-death signal when the parent thread ends, so one lasting thread starts every process.
_parent = ThreadPoolExecutor(1)


def tool(name, fix="install it, or run ./test, which does", path=None):
    """The path of a program. A missing one fails the test, because a skip would go unnoticed."""
    found = shutil.which(name, path=path)
    assert found, f"{name} is missing; {fix}"
    return found


def run(*command, cwd=None, status=0, **env):
    tool(command[0])
    done = subprocess.run(command, cwd=cwd, env=os.environ | env, capture_output=True, text=True, timeout=300)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


def as_user(user):
    """The options of setpriv."""
    return [] if user is None else [f"--reuid={user}", "--clear-groups"]


def spawn(command, death_signal="KILL", user=None, **options):
    """Starts a process that gets `death_signal` if the test dies. `options` are those of `Popen`."""
    wrapper = [tool("setpriv", "install util-linux"), f"--pdeathsig={death_signal}", *as_user(user)]
    return _parent.submit(subprocess.Popen, [*wrapper, *command], stdin=subprocess.DEVNULL, **options).result()


def restore_signals():
    """A shell ignores SIGINT and SIGQUIT in a background job, and `nohup` ignores SIGHUP. Children inherit that."""
    handlers = {signal.SIGINT: signal.default_int_handler}
    handlers |= dict.fromkeys([signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM], signal.SIG_DFL)
    for number, handler in handlers.items():
        signal.signal(number, handler)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, handlers)


def servers_of(parent):
    """The ids of the live servers that the process `parent` has started through a client, also after its own end."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        # A zombie has no environment.
        with suppress(OSError):
            if f"ACTA_PARENT_PID={parent}".encode() in (folder / "environ").read_bytes().split(b"\0"):
                found.append(int(folder.name))
    return found
