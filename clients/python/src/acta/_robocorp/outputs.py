"""Robocorp outputs. A robot may save one several times, but a job is immutable, so they wait for their input."""

import hashlib
import json
import uuid
from collections import Counter
from difflib import get_close_matches
from typing import Any

from robocorp import log

from .._clients.queue import Queue
from .._items.options import NewItem
from .._model.errors import ActaError, ApiError
from .._model.remainder import suggest
from .._model.request import PATIENCE
from .._runtime.logger import logger
from .files import AddedFiles, Spool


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
        self._has_added = False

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
            if self._queue and (items := [self._new_item(output) for output in pending if not output.closed]):
                self._add(self._queue, items)
        finally:
            for output in pending:
                output.close()

    def begin_input(self) -> None:
        self.enqueue()
        # A retry of the same input must number its outputs from the start again.
        self._occurrences.clear()

    def _add(self, queue: Queue, items: list[NewItem]) -> None:
        is_new = not self._has_added and _is_missing(queue)
        queue.enqueue_many(items)
        self._has_added = True
        if is_new:
            _warn_of_new_queue(queue)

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
        if self._queue and not key:
            digest = self._queue._cipher.disguise(digest)
        self._occurrences[digest] += 1
        return {
            "payload": payload,
            "key": key,
            "dedup_key": f"output:{digest}:{self._occurrences[digest]}",
            "attachments": {name: saved.path for name, saved in files.items()},
        }


def _is_missing(queue: Queue) -> bool:
    """False if the server does not tell, as with a token that may only add."""
    try:
        queue._http.request("GET", queue._path, timeout=PATIENCE)
    except ActaError as error:
        return isinstance(error, ApiError) and error.code == "not-found"
    return False


def _warn_of_new_queue(queue: Queue) -> None:
    """Not an error, because a producer's first run may be meant to create its queue."""
    hint = f" ({suggest(similar)})" if (similar := _similar_queues(queue)) else ""
    message = (
        f"the output queue {queue.name} did not exist and has been created{hint}; "
        "if no robot is meant to read it, correct ACTA_OUTPUT_QUEUE"
    )
    logger.warning("%s", message)
    log.warn(message)


def _similar_queues(queue: Queue) -> tuple[str, ...]:
    """The queues with the closest name. Kinds are ignored, since a shared prefix would make all names look alike."""
    try:
        listed = queue._http.request("GET", "/queues", timeout=PATIENCE)["items"]
    except ActaError:
        return ()
    names = {other["path"]: other["path"].partition("/")[2] for other in listed if other["path"] != queue.name}
    closest = get_close_matches(queue.name.partition("/")[2], names.values(), n=1, cutoff=0.75)
    return tuple(path for path, name in names.items() if name in closest)
