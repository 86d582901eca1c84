"""Starts the `orchestrator` binary as a server that lives exactly as long as this process needs it.

The server ignores stop signals, and ends when its stdin closes. The kernel does that when this process ends.
"""

import importlib.metadata
import io
import json
import logging
import os
import shutil
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, cast

from .._model.request import UnusableBinary
from .._runtime.logger import logger
from .._runtime.process import at_fork
from .._version import __version__
from .mark import unmarked

HOW_TO_INSTALL = (
    "install the wheel acta-orchestrator of this client's release, put `orchestrator` on the PATH, "
    "or set ACTA_ORCHESTRATOR to it"
)
EARLIER_RELEASE = (
    f"cannot be a private server, so it is of an earlier release than this client ({__version__}); {HOW_TO_INSTALL}"
)

_LEVELS = {"error": logging.ERROR, "warn": logging.WARNING, "info": logging.INFO, "debug": logging.DEBUG}

# The terminal's signals and hang-up must not reach it.
_APART: dict[str, Any]
if sys.platform == "win32":
    _APART = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP | subprocess.CREATE_NO_WINDOW}
else:
    _APART = {"start_new_session": True}

_running: set["ServerProcess"] = set()
# A fork during a start would copy the new pipes, and keep them open.
_starting = threading.RLock()


@dataclass(frozen=True)
class Address:
    """It is no tuple, because error reporters print a tuple's members."""

    url: str
    token: str | None = field(repr=False)


class ServerProcess:
    """Raises OSError if the program cannot be started. Its stderr goes to `log`, or else is read like its stdout."""

    def __init__(
        self,
        command: list[str],
        *,
        environment: Mapping[str, str] = os.environ,
        folder: Path | None = None,
        log: IO[bytes] | None = None,
        on_death: Callable[[str], None] = lambda how: None,
    ) -> None:
        self.program = command[0]
        # Its address, or None if it has ended without one.
        self.started: Future[Address | None] = Future()
        self.started.set_running_or_notify_cancel()
        # What it has printed before that, other than log events.
        self.output: list[str] = []
        self._on_death = on_death
        self._is_wanted = True
        with _starting:
            self._process = subprocess.Popen(
                command,
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log or subprocess.STDOUT,
                cwd=folder,
                env={**unmarked(environment), "ACTA_PARENT_PID": str(os.getpid())},
                **_APART,
            )
            self._stdin, self._stdout = cast(io.FileIO, self._process.stdin), cast(io.FileIO, self._process.stdout)
            _running.add(self)
        try:
            threading.Thread(target=self._read, name="acta-server", daemon=True).start()
        except RuntimeError as error:  # The process has no room for a thread.
            self.kill()
            self._close_pipes()
            raise BlockingIOError(str(error)) from None

    @property
    def status(self) -> int | None:
        """The exit status, once it has ended."""
        return self._process.poll()

    @property
    def has_ended(self) -> bool:
        return self._stdout.closed or self.status is not None

    @property
    def ending(self) -> str:
        status = self._process.wait()
        return f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"

    def send(self, line: bytes) -> None:
        with suppress(OSError, ValueError):  # It has ended, which the reader reports.
            while line:
                line = line[self._stdin.write(line) :]

    def let_go(self) -> None:
        """Have it end by itself. It takes this process's workers for dead."""
        self._is_wanted = False
        self._stdin.close()

    def kill(self) -> None:
        self._is_wanted = False
        self._process.kill()
        self._process.wait()
        self._stdin.close()  # The process that was killed may have been only a launcher script.

    def _read(self) -> None:
        lines = io.BufferedReader(self._stdout)
        with suppress(OSError):  # See `_close_pipes`.
            for line in lines:
                with suppress(Exception):  # A logging filter may raise, and the server must not be left unread.
                    self._take(line.decode(errors="replace").rstrip())
        self._close_pipes()
        ending = self.ending
        if not self.started.done():
            self.started.set_result(None)
        elif self._is_wanted:
            self._on_death(ending)

    def _take(self, line: str) -> None:
        fields = _fields_of(line)
        if "url" in fields and not self.started.done():
            self.started.set_result(Address(fields["url"], fields.get("token")))
        elif fields.get("level") in _LEVELS:
            logger.log(_LEVELS[fields["level"]], "private server: %s", fields.get("message"))
        elif not self.started.done():
            self.output.append(line)
        elif line:
            logger.warning("private server: %s", line)

    def _close_pipes(self) -> None:
        with _starting:
            for pipe in self._stdin, self._stdout:
                try:
                    pipe.close()
                except OSError:  # The process has closed all its files, as uWSGI does before it reloads.
                    self._is_wanted = False
            _running.discard(self)


def _fields_of(line: str) -> dict[str, Any]:
    with suppress(ValueError):
        if isinstance(fields := json.loads(line), dict):
            return fields
    return {}


def find_binary() -> str:
    """Raises UnusableBinary with advice."""
    name = os.environ.get("ACTA_ORCHESTRATOR") or _packaged_binary() or "orchestrator"
    if binary := shutil.which(name, path=sysconfig.get_path("scripts")) or shutil.which(name):
        return os.path.abspath(binary)
    raise UnusableBinary(f"{name} was not found; {HOW_TO_INSTALL}")


def _packaged_binary() -> str | None:
    """The wheel's record has the path, which is not in this environment's scripts after `pip install --user`."""
    try:
        files = importlib.metadata.files("acta-orchestrator") or []
    except importlib.metadata.PackageNotFoundError:
        return None
    paths = (os.path.abspath(file.locate()) for file in files if file.stem == "orchestrator")
    return next(filter(os.path.isfile, paths), None)


def _close_inherited() -> None:
    """A forked process must not keep its parent's servers alive. They stay listed, so that no finaliser runs."""
    global _starting
    _starting = threading.RLock()
    for server in _running:
        server._stdin.close()
        server._stdout.close()


at_fork(
    before=lambda: _starting.acquire(), after_in_parent=lambda: _starting.release(), after_in_child=_close_inherited
)
