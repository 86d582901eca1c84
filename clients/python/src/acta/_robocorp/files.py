"""The files of Robocorp work items, which wait on disk until their input is released."""

import hashlib
import shutil
import tempfile
import uuid
from dataclasses import dataclass
from pathlib import Path

from .._attachments import file_rules
from .._model.errors import ActaError
from .._runtime.process import Owner


@dataclass(frozen=True)
class SavedFile:
    path: Path
    sha256: str


class Spool:
    """A temporary folder. Not a `TemporaryDirectory`, which a forked child would delete as it exits."""

    def __init__(self) -> None:
        self._owner = Owner()
        self._folder: Path | None = None

    def save(self, content: bytes) -> SavedFile:
        self._folder = self._folder or Path(tempfile.mkdtemp(prefix="acta-"))
        path = self._folder / uuid.uuid4().hex
        path.write_bytes(content)
        return SavedFile(path, hashlib.sha256(content).hexdigest())

    def close(self) -> None:
        if self._folder and not self._owner.forked:
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = None


class AddedFiles:
    """What a robot has added to one work item."""

    def __init__(self, spool: Spool) -> None:
        self.by_name: dict[str, SavedFile] = {}
        self._spool = spool

    def add(self, name: str, content: bytes) -> None:
        file_rules.check_name(name)
        file_rules.check_size(name, len(content))
        file_rules.check_together({*self.by_name, name})
        saved = self._spool.save(content)
        self.remove(name)
        self.by_name[name] = saved

    def remove(self, name: str) -> None:
        if saved := self.by_name.pop(name, None):
            saved.path.unlink(missing_ok=True)

    def clear(self) -> None:
        for name in list(self.by_name):
            self.remove(name)


def list_folder(folder: str) -> dict[str, Path]:
    try:
        return {path.name: path for path in Path(folder).absolute().iterdir() if path.is_file()}
    except OSError as error:
        raise ActaError(f"ACTA_INPUT_DIR must be a folder with the start input's files: {error}") from None
