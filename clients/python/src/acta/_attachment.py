"""The files of a job, as callers give and get them."""

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Protocol

from ._wire import parse_time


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
    """A job's file. `fence` is that of the claim that added it as a result, or None for an input."""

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
