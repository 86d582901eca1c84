"""A file to upload, which can be read again for each attempt."""

import hashlib
import io
import os
import stat
import tempfile
from collections.abc import Generator, Iterable, Mapping
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Any

from . import file_rules
from .attachment import Files

CHUNK_BYTES = 256 << 10


class Source:
    """Creating one checks the name and the size. `cleanup` closes the copy of a stream that cannot seek."""

    def __init__(self, name: str, content: Any, cleanup: ExitStack) -> None:
        file_rules.check_name(name)
        self.name = name
        self._start = 0
        if isinstance(content, bytes | bytearray | memoryview):
            content = io.BytesIO(content)
        if isinstance(content, os.PathLike):
            status = os.stat(content)
            if not stat.S_ISREG(status.st_mode):
                raise ValueError(f"{os.fspath(content)} is not a regular file; pass a folder's files one by one")
            self.size = status.st_size
        elif not hasattr(content, "read") or not isinstance(content.read(0), bytes):
            # Text is not taken for a path here: content from a user would then choose a file to send.
            raise TypeError(f"the content of {name} must be bytes, a pathlib.Path or a file opened in binary mode")
        elif getattr(content, "seekable", bool)():
            self._start = content.tell()
            content.seek(0, os.SEEK_END)
            self.size = max(content.tell() - self._start, 0)
            content.seek(self._start)
        else:
            stream, content = content, cleanup.enter_context(tempfile.SpooledTemporaryFile(CHUNK_BYTES))  # noqa: SIM115
            while content.tell() <= file_rules.MAX_BYTES and (chunk := stream.read(CHUNK_BYTES)):
                content.write(chunk)
            self.size = content.tell()
        file_rules.check_size(name, self.size)
        self._content = content

    def digest(self) -> str:
        digest = hashlib.sha256()
        for chunk in self.chunks():
            digest.update(chunk)
        return digest.hexdigest()

    def chunks(self) -> Generator[bytes, None, None]:
        """Yield only the bytes that were measured, so that a log file may grow. A stream keeps its position."""
        with self._open() as file:
            done = 0
            while done < self.size:
                file.seek(self._start + done)
                chunk = file.read(min(self.size - done, CHUNK_BYTES))
                if file is self._content:
                    file.seek(self._start)
                if not chunk:
                    raise ValueError(f"{self.name} became shorter while it was being sent; finish writing it first")
                done += len(chunk)
                yield chunk

    def _open(self) -> AbstractContextManager[Any]:
        return open(self._content, "rb") if isinstance(self._content, os.PathLike) else nullcontext(self._content)


def list_files(files: Files | None) -> list[Any]:
    if isinstance(files, str | os.PathLike):
        return [files]
    if isinstance(files, Mapping):
        return list(files.items())
    if files is not None and (isinstance(files, bytes) or hasattr(files, "read") or not isinstance(files, Iterable)):
        raise TypeError("attachments must be paths, or names with their content, as in {'scan.pdf': content}")
    return list(files or ())


def open_sources(files: list[Any], cleanup: ExitStack) -> list[Source]:
    named = [name_file(file) for file in files]
    sources = [Source(name, content, cleanup) for name, content in named[: file_rules.MAX_COUNT]]
    file_rules.check_together([name for name, _ in named])
    return sources


def name_file(file: Any) -> tuple[str, Any]:
    if isinstance(file, str | os.PathLike):
        path = Path(file)
        return path.name, path
    if not (isinstance(file, tuple) and len(file) == 2):
        raise TypeError(f"an attachment is a path, or a name with its content; this {type(file).__name__} needs a name")
    return file
