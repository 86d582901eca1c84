"""Signs of life: files that only the kernel keeps alive for a process, so that others on its machine can prove its end.

A sign is a Unix socket, which refuses connections once its process is gone, or on Windows an open file.
The Rust and TypeScript workers use the same folders and names.
"""

import os
import re
import socket
import stat
import sys
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO
from weakref import WeakSet

from .._runtime.process import at_fork

_ID = re.compile("[0-9a-f]{13}")
_all_held: "WeakSet[BinaryIO | socket.socket]" = WeakSet()


def _close_inherited() -> None:
    """The children of a process pool outlive a killed worker, and must not make it look alive."""
    for held in list(_all_held):
        held.close()


at_fork(after_in_child=_close_inherited)

if sys.platform == "win32":
    import _winapi
    import tempfile

    def _folders() -> list[Path]:
        folder = Path(tempfile.gettempdir(), "acta-workers")
        folder.mkdir(exist_ok=True)
        return [folder]

    def _hold(path: Path) -> BinaryIO | socket.socket:
        return path.open("xb")

    def _is_dead(path: Path) -> bool:
        """A file can be opened without sharing only if no process has it open."""
        with suppress(OSError):
            _winapi.CloseHandle(_winapi.CreateFile(str(path), _winapi.GENERIC_READ, 0, 0, _winapi.OPEN_EXISTING, 0, 0))
            return True
        return False

else:

    def _folders() -> list[Path]:
        """Docker keeps `/tmp` when it restarts a container, and Kubernetes keeps `/dev/shm`."""
        return list(filter(_is_private, (Path(parent, f"acta-{os.geteuid()}") for parent in ("/dev/shm", "/tmp"))))

    def _is_private(folder: Path) -> bool:
        with suppress(OSError):
            folder.mkdir(0o700, exist_ok=True)
            found = folder.lstat()
            return stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and not found.st_mode & 0o022
        return False

    def _hold(path: Path) -> BinaryIO | socket.socket:
        """The socket gets its name only once it is ready, because until then it looks dead."""
        held, unready = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM), path.with_suffix(".new")
        try:
            held.bind(str(unready))
            unready.rename(path)
        except OSError:
            held.close()
            raise
        return held

    def _is_dead(path: Path) -> bool:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
                probe.connect(str(path))
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
        return False


def _machine() -> str:
    """A folder may be shared with another machine, whose signs would all look dead."""
    if sys.platform == "linux":
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    else:
        return os.environ["COMPUTERNAME"] if sys.platform == "win32" else socket.gethostname()


class Signs:
    """The signs of the workers that use one server. A sign that is missing or unreadable proves nothing."""

    def __init__(self, place: str) -> None:
        self._folders: list[Path] = []
        self._prefix = ""
        self._held: list[BinaryIO | socket.socket] = []
        with suppress(OSError, KeyError):
            self._prefix = sha256(f"{_machine()} {place}".encode()).hexdigest()[:16] + "-"
            self._folders = _folders()

    def put_up(self, worker: str) -> None:
        for path in self._paths(worker):
            with suppress(OSError):
                self._held.append(held := _hold(path))
                _all_held.add(held)
                if _is_dead(path):  # Some file systems cannot tell.
                    self._held.pop().close()
                    path.unlink()

    def dead(self) -> set[str]:
        """The workers whose processes have ended."""
        dead = set()
        for folder in self._folders:
            with suppress(OSError):
                names = [name for name in os.listdir(folder) if name.startswith(self._prefix)]
                dead |= {name.removeprefix(self._prefix) for name in names if _is_dead(folder / name)}
        return set(filter(_ID.fullmatch, dead))

    def take_down(self, worker: str) -> None:
        for path in self._paths(worker):
            with suppress(OSError):  # Another worker may have been quicker.
                path.unlink()

    def close(self, worker: str) -> None:
        """Take down this process's own signs. Windows removes them only once they are closed."""
        self.take_down(worker)
        while self._held:
            self._held.pop().close()
        self.take_down(worker)

    def _paths(self, worker: str) -> list[Path]:
        return [folder / f"{self._prefix}{worker}" for folder in self._folders]
