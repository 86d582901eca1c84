"""Operations that list and download a job's files."""

import hashlib
import io
import os
import uuid
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from .._model.errors import BadAttachment
from .._model.request import LONG_PATIENCE, Operation, ReadError, Request
from .._model.wire import job_path, segment
from . import file_rules
from .attachment import Attachment, FilePath, Writable

# The server ends a damaged file early, which looks like a broken connection except that it recurs.
_MAX_FRUITLESS_ATTEMPTS = 5


@dataclass
class Downloads:
    """The files of one job. A name stands for the newest file that has it, or with `inputs_only` for the input."""

    job_id: str
    inputs_only: bool = False
    # The cached list of files. Only a list of inputs is cached, because it cannot change.
    listed: list[Attachment] | None = None

    def list_all(self) -> Operation[list[Attachment]]:
        if self.listed is not None:
            return list(self.listed)
        reply = yield Request("GET", f"{job_path(self.job_id)}/attachments")
        files = [Attachment._parse(self.job_id, raw) for raw in reply["items"]]
        if self.inputs_only:
            files = [file for file in files if file.fence is None]
            self.listed = list(files)
        return files

    def read(self, file: str | Attachment) -> Operation[bytes]:
        buffer = io.BytesIO()
        yield from self.write(file, buffer)
        return buffer.getvalue()

    def write(self, file: str | Attachment, stream: Writable) -> Operation[None]:
        if not hasattr(stream, "write") or isinstance(stream, io.TextIOBase):
            raise TypeError("pass a file that is open for writing in binary mode; download() takes a folder")
        (attachment,) = yield from self._select([file])
        yield _request(attachment, stream)

    def save(self, folder: FilePath, files: Iterable[str | Attachment]) -> Operation[list[Path]]:
        selected = yield from self._select(list(files))
        for attachment in selected:
            try:
                file_rules.check_name(attachment.name)
            except ValueError as error:
                raise BadAttachment(f"a file of {attachment.job_id} cannot be saved: {error}") from None
        if len({attachment.name.lower() for attachment in selected}) < len(selected):
            raise ValueError("two of these files have one name; download them into separate folders")
        folder = Path(folder)
        folder.mkdir(parents=True, exist_ok=True)
        for attachment in selected:
            partial = folder / f".acta-{uuid.uuid4().hex}.part"
            try:
                with partial.open("xb") as stream:
                    yield _request(attachment, stream)
                os.replace(partial, folder / attachment.name)
            finally:
                partial.unlink(missing_ok=True)
        return [folder / attachment.name for attachment in selected]

    def _select(self, files: list[str | Attachment]) -> Operation[list[Attachment]]:
        """Resolve names to attachments. An empty list selects the newest file of each name."""
        newest: dict[str, Attachment] = {}
        if not files or not all(isinstance(file, Attachment) for file in files):
            newest = {file.name.lower(): file for file in (yield from self.list_all())}
        selected = []
        for file in files:
            if not isinstance(file, str | Attachment):
                raise TypeError(f"name a file by text or by an Attachment, not by a {type(file).__name__}")
            if isinstance(file, str) and file.lower() not in newest:
                raise FileNotFoundError(f"{self.job_id} has no {'input' if self.inputs_only else 'file'} {file!r}")
            selected.append(newest[file.lower()] if isinstance(file, str) else file)
        return selected or list(newest.values())


def _request(attachment: Attachment, stream: Writable) -> Request:
    path = f"{job_path(attachment.job_id)}/attachments/{segment('file id', attachment.id)}"
    return Request("GET", path, patience=LONG_PATIENCE, sink=Sink(attachment, stream))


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
