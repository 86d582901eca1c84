"""The files of a job, as callers give and get them."""

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Protocol

from .._model.wire import parse_time


class Readable(Protocol):
    def read(self, size: int, /) -> bytes: ...


class Writable(Protocol):
    def write(self, data: bytes, /) -> object: ...


FilePath = str | os.PathLike[str]
Content = bytes | bytearray | memoryview | os.PathLike[str] | Readable
Files = FilePath | Iterable[FilePath | tuple[str, Content]] | Mapping[str, Content]
"""Paths, or names with their content."""


@dataclass(frozen=True)
class Attachment:
    """A job's file. `fence` is that of the claim that added it as a result, or None for an input.

    Transfers compare the SHA-256 digest in both directions. A damaged download, or one with a name that could be a
    path, raises `BadAttachment`. Leave a file unchanged until its upload returns; appending to it is harmless. Only
    `read_attachment` holds a whole file in memory.

    A transfer may take any time, unless the client has a `timeout`, which bounds each file. One that breaks or is
    silent for 30 seconds starts again, for `retry_for` from its first failure. A stream still gets each byte once. An
    item's transfers have no bound and wait out an outage, and cancelling an async handler does not stop them.
    """

    job_id: str
    id: str
    name: str
    size: int
    sha256: str
    fence: int | None
    created_at: datetime

    @classmethod
    def _parse(cls, job_id: str, raw: dict[str, Any]) -> "Attachment":
        created_at = parse_time(raw["createdAt"])
        return cls(job_id, raw["id"], raw["name"], raw["size"], raw["sha256"], raw.get("fence"), created_at)
