"""Robocorp inputs: a claimed item, or the start input of a producer."""

import json
import os
import shutil
import sys
import uuid
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

from .._attachments import file_rules
from .._model.errors import ActaError
from .._worker.attempt import Attempt
from .._worker.item import Item
from .files import AddedFiles, Spool, list_folder


class Input(ABC):
    """Stored files never change. A file that the robot adds becomes a result, and one that it removes is hidden."""

    def __init__(self, input_id: str, payload: Any, spool: Spool) -> None:
        self.id = input_id
        self.payload = payload
        self.is_released = False
        # An exception has ended its loop, and has yet to reach the adapter.
        self.awaits_cause = False
        self._added = AddedFiles(spool)
        self._hidden: set[str] = set()
        # How to read each result that has left the spool.
        self._results: dict[str, Any] = {}

    def list_files(self) -> list[str]:
        return sorted({*self._stored_names(), *self._results, *self._added.by_name} - self._hidden)

    def get_file(self, name: str) -> bytes:
        if name not in self.list_files():
            raise FileNotFoundError(f"{self.id} has no file {name!r}")
        if name in self._added.by_name:
            return self._added.by_name[name].path.read_bytes()
        return self._read(self._results.get(name, name))

    def add_file(self, name: str, content: bytes) -> None:
        self._added.add(name, content)
        self._hidden.discard(name)
        if self.is_released:
            self.store_results()

    def remove_file(self, name: str) -> None:
        self._added.remove(name)
        self._hidden.add(name)

    def store_results(self) -> None:
        """Store the added files. This is put off until now because a stored result cannot be removed."""
        for name, saved in list(self._added.by_name.items()):
            self._results[name] = self._store(name, saved.path)

    @abstractmethod
    def _stored_names(self) -> list[str]: ...

    @abstractmethod
    def _read(self, file: Any) -> bytes: ...

    @abstractmethod
    def _store(self, name: str, path: Path) -> Any:
        """Store a result, and return the value with which `_read` finds it."""


class ClaimedInput(Input):
    def __init__(self, attempt: Attempt, spool: Spool) -> None:
        super().__init__(attempt.id, attempt.payload, spool)
        self.attempt = attempt
        self.item = Item(attempt)

    def _stored_names(self) -> list[str]:
        names = [file.name for file in self.item.attachments()]
        for name in names:  # The library appends each name to a folder's path.
            file_rules.check_name(name)
        return names

    def _read(self, file: Any) -> bytes:
        return self.item.read_attachment(file)

    def _store(self, name: str, path: Path) -> Any:
        attachment = self.item.attach(path, name)
        self._added.remove(name)
        return attachment


class StartInput(Input):
    """The library cannot create outputs without an input, so a producer gets one that is not stored.

    Under a jobdef it stands for that job, with its id, files and failure.
    """

    def __init__(self, spool: Spool) -> None:
        run = os.environ.get("ACTA_RUN_ID") or os.environ.get("ACTA_ITEM_ID") or uuid.uuid4().hex
        super().__init__(f"run:{run}", json_setting("ACTA_INPUT_PAYLOAD", {}), spool)
        self.failure: str | None = None
        folder = os.environ.get("ACTA_INPUT_DIR")
        self._files = list_folder(folder) if folder else {}

    def fail(self, message: str, code: str | None) -> None:
        self.failure = message
        print(f"the start input failed: {message}", file=sys.stderr)
        if result_file := os.environ.get("ACTA_RESULT_FILE"):
            report = {"message": message, **({"code": str(code)} if code else {})}
            Path(result_file).write_text(json.dumps(report), encoding="utf-8")

    def _stored_names(self) -> list[str]:
        return list(self._files)

    def _read(self, file: Any) -> bytes:
        return self._files[file].read_bytes()

    def _store(self, name: str, path: Path) -> Any:
        if folder := os.environ.get("ACTA_OUTPUT_DIR"):
            Path(folder).mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, Path(folder, name))
        return name


def json_setting(name: str, default: Any) -> Any:
    text = os.environ.get(name)
    try:
        return json.loads(text) if text else default
    except ValueError as error:
        raise ActaError(f"{name} must be a JSON value such as {json.dumps(default)}: {error}") from None
