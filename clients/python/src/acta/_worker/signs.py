"""The signs of life of the workers on this machine."""

import os
import re
import socket
import sys
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from .._runtime.signs import Held, folders, hold, is_dead, is_private

_ID = re.compile("[0-9a-f]{13}")


def _create_folders() -> list[Path]:
    usable = []
    for folder in folders():
        with suppress(OSError):
            Path(folder).mkdir(0o700, exist_ok=True)
            if is_private(folder):
                usable.append(Path(folder))
    return usable


def _machine() -> str:
    """A folder may be shared with another machine, whose signs would all look dead."""
    if sys.platform == "linux":
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    else:
        return os.environ["COMPUTERNAME"] if sys.platform == "win32" else socket.gethostname()


class Signs:
    """The signs of the workers that use one ledger. A sign that is missing or unreadable proves nothing."""

    def __init__(self, place: str) -> None:
        self._folders: list[Path] = []
        self._prefix = ""
        self._held: list[Held] = []
        with suppress(OSError, KeyError):
            self._prefix = sha256(f"{_machine()} {place}".encode()).hexdigest()[:16] + "-"
            self._folders = _create_folders()

    def put_up(self, worker: str) -> None:
        for path in self._paths(worker):
            with suppress(OSError):
                self._held.append(hold(path))
                if is_dead(str(path)):  # Some file systems cannot tell.
                    self._held.pop().close()
                    path.unlink()

    def dead(self) -> set[str]:
        """The workers whose processes have ended."""
        dead = set()
        for folder in self._folders:
            with suppress(OSError):
                names = [name for name in os.listdir(folder) if name.startswith(self._prefix)]
                dead |= {name.removeprefix(self._prefix) for name in names if is_dead(str(folder / name))}
        return set(filter(_ID.fullmatch, dead))

    def take_down(self, worker: str) -> None:
        for path in self._paths(worker):
            for file in path, path.with_suffix(".stream"):
                with suppress(OSError):  # Another worker may have been quicker.
                    file.unlink()

    def close(self, worker: str) -> None:
        """Take down this process's own signs. Windows removes them only once they are closed."""
        self.take_down(worker)
        while self._held:
            self._held.pop().close()
        self.take_down(worker)

    def _paths(self, worker: str) -> list[Path]:
        return [folder / f"{self._prefix}{worker}" for folder in self._folders]
