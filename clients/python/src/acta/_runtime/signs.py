"""Signs of life: files that only the kernel keeps alive for a process, so that others on its machine can prove its end.

A sign is a Unix socket, which refuses connections once its process is gone, or on Windows an open file.
The Rust and TypeScript programs use the same folders and names.
"""

import os
import socket
import stat
import sys
from pathlib import Path
from typing import BinaryIO

from .sockets import keep_from_forks

Held = BinaryIO | socket.socket

if sys.platform == "win32":
    import _winapi
    import tempfile
    from contextlib import suppress

    _SHARING_VIOLATION = 32

    def folders() -> list[str]:
        return [os.path.join(tempfile.gettempdir(), "acta-workers")]

    def is_private(folder: str) -> bool:
        """Each user has a temporary folder of their own."""
        return os.path.isdir(folder)

    def hold(path: Path) -> Held:
        return path.open("xb")

    def is_dead(path: str) -> bool:
        with suppress(OSError):
            _open_alone(path)
            return True
        return False

    def is_listening(path: str) -> bool:
        """Whether a server holds this sign now."""
        try:
            _open_alone(path)
        except OSError as error:
            return error.winerror == _SHARING_VIOLATION
        return False

    def _open_alone(path: str) -> None:
        """A file can be opened without sharing only if no process has it open."""
        _winapi.CloseHandle(_winapi.CreateFile(path, _winapi.GENERIC_READ, 0, 0, _winapi.OPEN_EXISTING, 0, 0))

else:

    def folders() -> list[str]:
        """Docker keeps `/tmp` when it restarts a container, and Kubernetes keeps `/dev/shm`. Check `is_private`."""
        return [f"{parent}/acta-{os.geteuid()}" for parent in ("/dev/shm", "/tmp")]

    def is_private(folder: str) -> bool:
        found = os.lstat(folder)
        return stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and not found.st_mode & 0o022

    def hold(path: Path) -> Held:
        """The socket gets its name only once it is ready, because until then it looks dead."""
        # The children of a process pool outlive a killed worker, and must not make it look alive.
        held, unready = keep_from_forks(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)), path.with_suffix(".new")
        try:
            held.bind(str(unready))
            # Node can probe only with a stream. This file tells it that such a probe is refused only after a death.
            if not _refuses(str(unready), socket.SOCK_STREAM):
                path.with_suffix(".stream").touch()
            unready.rename(path)
        except OSError:
            held.close()
            raise
        return held

    def is_dead(path: str) -> bool:
        """Node holds a stream socket, and gVisor refuses a probe of the wrong type even while the socket is open."""
        return _refuses(path, socket.SOCK_DGRAM) and _refuses(path, socket.SOCK_STREAM)

    def is_listening(path: str) -> bool:
        """Whether a server holds this sign now. Raises OSError if that is unknown."""
        try:
            _probe(path, socket.SOCK_STREAM)
        except (BlockingIOError, ConnectionRefusedError) as error:
            return isinstance(error, BlockingIOError)  # Its backlog is full.
        return True

    def _refuses(path: str, kind: socket.SocketKind) -> bool:
        try:
            _probe(path, kind)
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
        return False

    def _probe(path: str, kind: socket.SocketKind) -> None:
        with socket.socket(socket.AF_UNIX, kind) as probe:
            probe.setblocking(False)  # A full backlog would block it.
            probe.connect(path)
