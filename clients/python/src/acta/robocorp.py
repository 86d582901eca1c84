"""Runs `robocorp-workitems` robots on Acta's queues: set RC_WORKITEM_ADAPTER=acta.robocorp.ActaAdapter."""

import atexit
import hashlib
import json
import os
import sys
import uuid
from collections import Counter
from collections.abc import Iterator
from typing import Any, NoReturn

from robocorp import log
from robocorp.tasks import Status, get_current_task, task_cache
from robocorp.workitems import BaseAdapter, EmptyQueue, State

from ._client import Client
from ._errors import ActaError
from ._intake import Intake
from ._item import Item
from ._job import NewItem
from ._json import snapshot
from ._outcome import traceback_details
from ._process import Owner, PerProcess
from ._queue import Queue
from ._remainder import Remainder
from ._session import Session
from ._wire import seconds

__all__ = ["ActaAdapter", "remainder"]

_input_queue: PerProcess[Queue | None] = PerProcess(lambda: None)


def remainder() -> Remainder | None:
    """What the latest task left in its input queue, and why. None until it has run out of inputs."""
    queue = _input_queue.get()
    return queue.remainder if queue else None


class ActaAdapter(BaseAdapter):
    """Reads inputs from ACTA_INPUT_QUEUE and adds outputs to ACTA_OUTPUT_QUEUE.

    A robot may save an output several times, but a job's payload is immutable. Outputs therefore stay in memory
    until their input is released.
    """

    def __init__(self) -> None:
        # The task runner logs arguments and variables.
        if os.environ.get("ACTA_TOKEN"):
            log.hide_from_output(os.environ["ACTA_TOKEN"].strip())
        source, target = os.environ.get("ACTA_INPUT_QUEUE"), os.environ.get("ACTA_OUTPUT_QUEUE")
        if not source and not target:
            raise ActaError("set ACTA_INPUT_QUEUE, ACTA_OUTPUT_QUEUE or both to a queue, such as transactions/invoices")
        wait = seconds("ACTA_WAIT", _json_setting("ACTA_WAIT", 0))
        wait_for_limits = bool(_json_setting("ACTA_WAIT_FOR_LIMITS", True))
        self._key_field = os.environ.get("ACTA_OUTPUT_KEY")
        self._owner = Owner()
        self._client = Client()
        self._target = self._client.queue(target) if target else None
        queue = self._client.queue(source) if source else None
        _input_queue.set(queue)
        self._session = Session(queue._http, queue._path) if queue else None
        self._intake = Intake(queue, self._session, wait, wait_for_limits) if queue and self._session else None
        self._input_id: str | None = None
        self._item: Item | None = None
        self._payloads: dict[str, Any] = {}
        # Output id to input id, for the outputs that are not enqueued yet.
        self._pending: dict[str, str] = {}
        self._occurrences: Counter[str] = Counter()
        if get_current_task():
            task_cache(self._until_task_ends)()  # type: ignore[no-untyped-call]
        else:
            atexit.register(self._enqueue_outputs)

    def reserve_input(self) -> str:
        self._owner.require("the work item adapter")
        if self._intake:
            while items := self._intake.claim(1):
                if items[0]._begin():
                    self._item = items[0]
                    return self._set_input(self._item.id, self._item.payload)
        elif self._input_id is None:
            # The library cannot create outputs without an input, so a producer gets one that is not stored.
            run = os.environ.get("ACTA_RUN_ID") or uuid.uuid4().hex
            return self._set_input(f"run:{run}", _json_setting("ACTA_INPUT_PAYLOAD", {}))
        raise EmptyQueue("the input queue has no item to claim; set ACTA_WAIT to the seconds to wait for one")

    def release_input(self, item_id: str, state: State, exception: dict[str, Any] | None = None) -> None:
        if self._owner.forked:  # The library also calls this when a child unwinds `with item:`.
            return
        item, self._item = self._item, None
        if item is None:
            self._enqueue_outputs()
            return
        item._session.renew([item])
        if item.lost:
            self._pending = {output: parent for output, parent in self._pending.items() if parent != item_id}
        try:
            self._enqueue_outputs()
        except ActaError as error:
            item.fail(f"could not add the outputs: {error}", details=traceback_details(error))
            raise
        if state == State.DONE:
            item.succeed()
        else:
            _fail(item, exception or {})

    def create_output(self, parent_id: str, payload: Any = None) -> str:
        self._owner.require(parent_id)
        if self._target is None:
            raise ActaError("set ACTA_OUTPUT_QUEUE to the queue that receives this robot's outputs")
        output_id = f"output:{uuid.uuid4().hex}"
        self._payloads[output_id] = snapshot(payload)
        self._pending[output_id] = parent_id
        return output_id

    def load_payload(self, item_id: str) -> Any:
        return snapshot(self._payloads[item_id])

    def save_payload(self, item_id: str, payload: Any) -> None:
        self._owner.require(item_id)
        payload = snapshot(payload)
        if self._item and item_id == self._item.id:
            self._item.output = payload
        elif item_id not in self._pending and not item_id.startswith("run:") and payload != self._payloads[item_id]:
            raise ActaError(f"{item_id} can no longer be changed; save it before the input is released")
        self._payloads[item_id] = payload

    def list_files(self, item_id: str) -> list[str]:
        return []

    def get_file(self, item_id: str, name: str) -> bytes:
        _refuse_file(name)

    def add_file(self, item_id: str, name: str, content: bytes) -> None:
        # The library has created the output already. It must not reach a consumer without its file.
        self._pending.pop(item_id, None)
        _refuse_file(name)

    def remove_file(self, item_id: str, name: str) -> None:
        _refuse_file(name)

    def _set_input(self, item_id: str, payload: Any) -> str:
        self._enqueue_outputs()
        # A retry of the same input must number its outputs from the start again.
        self._occurrences.clear()
        self._input_id, self._payloads[item_id] = item_id, payload
        return item_id

    def _enqueue_outputs(self) -> None:
        if self._owner.forked:
            return
        pending, self._pending = self._pending, {}
        if self._target:
            self._target.enqueue_many(
                self._new_item(parent, self._payloads[output]) for output, parent in pending.items()
            )

    def _new_item(self, parent_id: str, payload: Any) -> NewItem:
        """Identify an output by content. By position, a re-run in another order would drop the wrong outputs."""
        key = None
        if self._key_field:
            if not isinstance(payload, dict) or payload.get(self._key_field) is None:
                raise ActaError(f"an output has no field {self._key_field!r}; correct it or ACTA_OUTPUT_KEY")
            key = str(payload[self._key_field])
        digest = hashlib.sha256(json.dumps([parent_id, key or payload], sort_keys=True).encode()).hexdigest()[:32]
        self._occurrences[digest] += 1
        return {"payload": payload, "key": key, "dedup_key": f"output:{digest}:{self._occurrences[digest]}"}

    def _until_task_ends(self) -> Iterator[None]:
        """Complete an input that is still open. If the task failed, the library has failed the input by then."""
        yield
        if self._owner.forked:
            return
        task = get_current_task()
        try:
            if self._input_id and task:
                # sys.exit and Ctrl+C leave the task without a status. Closing the session releases the input.
                if task.status == Status.PASS:
                    self.release_input(self._input_id, State.DONE)
                else:
                    self._enqueue_outputs()
        except ActaError as error:
            # The task runner only logs errors of a teardown, and would exit with 0.
            if task:
                task.status, task.message = Status.FAIL, str(error)
            raise
        finally:
            if self._session:
                self._session.close()
            self._client.close()


def _fail(item: Item, exception: dict[str, Any]) -> None:
    task, business = get_current_task(), exception.get("type") == "BUSINESS"
    error = sys.exc_info()[1] or (task.exc_info[1] if task and task.exc_info else None)
    fallback = "the robot left its loop before releasing the item" if isinstance(error, GeneratorExit) else "failed"
    details = traceback_details(error) if error and not business else None
    item.fail(exception.get("message") or fallback, business=business, code=exception.get("code"), details=details)


def _json_setting(name: str, default: Any) -> Any:
    text = os.environ.get(name)
    try:
        return json.loads(text) if text else default
    except ValueError as error:
        raise ActaError(f"{name} must be a JSON value such as {json.dumps(default)}: {error}") from None


def _refuse_file(name: str) -> NoReturn:
    raise NotImplementedError(
        f"Acta has no file attachments: keep {name!r} in shared storage and put its path or URL in the payload"
    )
