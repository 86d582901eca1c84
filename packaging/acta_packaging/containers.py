"""Writes tar and zip files that depend only on their members, not on the time, the user or the host."""

import calendar
import gzip
import io
import stat
import tarfile
import zipfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

_MODIFIED = (2020, 1, 1, 0, 0, 0)
_COMPRESSION_LEVEL = 6
_ZIP_UNIX = 3


@dataclass(frozen=True)
class Member:
    path: str
    content: bytes
    executable: bool = False

    @property
    def mode(self) -> int:
        return 0o755 if self.executable else 0o644


def write_tar(path: Path, members: Iterable[Member]) -> None:
    with gzip.GzipFile(path, "wb", _COMPRESSION_LEVEL, mtime=0) as file, tarfile.open(fileobj=file, mode="w") as tar:
        for member in members:
            entry = tarfile.TarInfo(member.path)
            entry.size, entry.mode, entry.mtime = len(member.content), member.mode, calendar.timegm(_MODIFIED)
            tar.addfile(entry, io.BytesIO(member.content))


def write_zip(path: Path, members: Iterable[Member]) -> None:
    with zipfile.ZipFile(path, "w") as file:
        for member in members:
            entry = zipfile.ZipInfo(member.path, _MODIFIED)
            entry.create_system = _ZIP_UNIX
            entry.external_attr = (stat.S_IFREG | member.mode) << 16
            file.writestr(entry, member.content, zipfile.ZIP_DEFLATED, _COMPRESSION_LEVEL)
