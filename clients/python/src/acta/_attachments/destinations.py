"""Receives a download, over as many attempts as it takes."""

import hashlib
import io

from .._model.errors import BadAttachment
from .._model.exchange import ReadError
from .attachment import Attachment, Writable

# The server ends a damaged file early, which looks like a broken connection except that it recurs.
_MAX_FRUITLESS_ATTEMPTS = 5


class Sink:
    """Each attempt starts at the first byte. What is already written is skipped, so the target need not seek."""

    def __init__(self, attachment: Attachment, target: Writable) -> None:
        self._attachment = attachment
        self._target = target
        self._digest = hashlib.sha256()
        self._written = self._position = self._fruitless = 0

    def begin(self) -> None:
        if self._fruitless >= _MAX_FRUITLESS_ATTEMPTS:
            raise self._damaged(f"keeps ending after {self._written} of its {self._attachment.size} bytes")
        self._position = 0
        self._fruitless += 1

    def write(self, chunk: bytes) -> None:
        skip, self._position = max(self._written - self._position, 0), self._position + len(chunk)
        if self._position > self._attachment.size:
            raise self._damaged(f"has more than its {self._attachment.size} bytes")
        if chunk := chunk[skip:]:
            self._digest.update(chunk)
            self._written, self._fruitless = self._position, 0
            self._write_all(chunk)

    def end(self) -> None:
        if self._position < self._attachment.size:
            raise ReadError("the download ended early")
        if self._digest.hexdigest() != self._attachment.sha256:
            raise self._damaged("does not match its SHA-256 digest")

    def _write_all(self, chunk: bytes) -> None:
        while chunk:
            count = self._target.write(chunk)
            # An unbuffered file may take only a part.
            chunk = chunk[count:] if isinstance(self._target, io.RawIOBase) and isinstance(count, int) else b""

    def _damaged(self, fault: str) -> BadAttachment:
        file = self._attachment
        return BadAttachment(f"the file {file.name!r} of {file.job_id} {fault}; it is damaged, or a proxy changes it")
