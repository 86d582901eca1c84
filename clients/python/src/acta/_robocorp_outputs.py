"""Robocorp outputs. A robot may save one several times, but a job is immutable, so they wait for their input."""

import hashlib
import json
import uuid
from collections import Counter
from typing import Any

from ._errors import ActaError
from ._options import NewItem
from ._queue import Queue
from ._robocorp_files import AddedFiles, Spool


class Output:
    def __init__(self, parent_id: str, payload: Any, spool: Spool) -> None:
        self.id = f"output:{uuid.uuid4().hex}"
        self.parent_id = parent_id
        self.payload = payload
        self.files = AddedFiles(spool)
        # Why it can no longer be changed.
        self.closed: str | None = None
        self._names: list[str] = []

    def list_files(self) -> list[str]:
        return list(self._names if self.closed else self.files.by_name)

    def get_file(self, name: str) -> bytes:
        if name not in self.files.by_name:
            raise FileNotFoundError(f"{self.id} has no file {name!r} on this machine")
        return self.files.by_name[name].path.read_bytes()

    def add_file(self, name: str, content: bytes) -> None:
        self.require_open()
        try:
            self.files.add(name, content)
        except (ValueError, OSError):
            # The library has created the output already. It must not reach a consumer without its file.
            self.close(f"its file {name!r} was refused, so create another output")
            raise

    def remove_file(self, name: str) -> None:
        self.require_open()
        self.files.remove(name)

    def require_open(self) -> None:
        if self.closed:
            raise ActaError(f"{self.id} can no longer be changed; {self.closed}")

    def close(self, reason: str = "save it before the input is released") -> None:
        self._names, self.closed = self.list_files(), self.closed or reason
        self.files.clear()


class Outputs:
    def __init__(self, queue: Queue | None, key_field: str | None, spool: Spool) -> None:
        self._queue = queue
        self._key_field = key_field
        self._spool = spool
        self._pending: list[Output] = []
        self._occurrences: Counter[str] = Counter()

    def create(self, parent_id: str, payload: Any) -> Output:
        if self._queue is None:
            raise ActaError("set ACTA_OUTPUT_QUEUE to the queue that receives this robot's outputs")
        self._pending.append(Output(parent_id, payload, self._spool))
        return self._pending[-1]

    def discard(self, parent_id: str) -> None:
        for output in self._pending:
            if output.parent_id == parent_id:
                output.close("its input was lost")

    def enqueue(self) -> None:
        pending, self._pending = self._pending, []
        try:
            if self._queue:
                self._queue.enqueue_many(self._new_item(output) for output in pending if not output.closed)
        finally:
            for output in pending:
                output.close()

    def begin_input(self) -> None:
        self.enqueue()
        # A retry of the same input must number its outputs from the start again.
        self._occurrences.clear()

    def _new_item(self, output: Output) -> NewItem:
        """Identify an output by content. By position, a re-run in another order would drop the wrong outputs."""
        key, payload, files = None, output.payload, output.files.by_name
        if self._key_field:
            if not isinstance(payload, dict) or payload.get(self._key_field) is None:
                raise ActaError(f"an output has no field {self._key_field!r}; correct it or ACTA_OUTPUT_KEY")
            key = str(payload[self._key_field])
        identity = [output.parent_id, key or payload]
        if files and not key:
            identity.append({name: saved.sha256 for name, saved in files.items()})
        digest = hashlib.sha256(json.dumps(identity, sort_keys=True).encode()).hexdigest()[:32]
        self._occurrences[digest] += 1
        return {
            "payload": payload,
            "key": key,
            "dedup_key": f"output:{digest}:{self._occurrences[digest]}",
            "attachments": {name: saved.path for name, saved in files.items()},
        }
