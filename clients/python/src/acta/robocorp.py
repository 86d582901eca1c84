"""Runs `robocorp-workitems` robots on Acta's queues: set RC_WORKITEM_ADAPTER=acta.robocorp.ActaAdapter."""

import atexit
import os
import sys
from collections.abc import Iterator
from typing import Any

from robocorp import log
from robocorp.tasks import ITask, Status, get_current_task, task_cache
from robocorp.workitems import BaseAdapter, EmptyQueue, State

from ._client import Client
from ._errors import ActaError
from ._intake import Intake
from ._item import Item
from ._json import snapshot
from ._outcome import traceback_details
from ._process import Owner, PerProcess
from ._queue import Queue
from ._remainder import Remainder
from ._robocorp_files import Spool
from ._robocorp_inputs import ClaimedInput, Input, StartInput, json_setting
from ._robocorp_outputs import Output, Outputs
from ._session import Session
from ._shutdown import Shutdown
from ._wire import seconds

__all__ = ["ActaAdapter", "remainder"]

_input_queue: PerProcess[Queue | None] = PerProcess(lambda: None)
# Each task has its own adapter, but a signal is meant for the whole run.
_shutdown = PerProcess(Shutdown)


def remainder() -> Remainder | None:
    """What the latest task left in its input queue, and why. None until it has run out of inputs."""
    queue = _input_queue.get()
    return queue.remainder if queue else None


class ActaAdapter(BaseAdapter):
    """Reads inputs from ACTA_INPUT_QUEUE and adds outputs to ACTA_OUTPUT_QUEUE."""

    def __init__(self) -> None:
        # The task runner logs arguments and variables.
        if os.environ.get("ACTA_TOKEN"):
            log.hide_from_output(os.environ["ACTA_TOKEN"].strip())
        source, target = os.environ.get("ACTA_INPUT_QUEUE"), os.environ.get("ACTA_OUTPUT_QUEUE")
        if not source and not target:
            raise ActaError("set ACTA_INPUT_QUEUE, ACTA_OUTPUT_QUEUE or both to a queue, such as transactions/invoices")
        wait = seconds("ACTA_WAIT", json_setting("ACTA_WAIT", 0))
        wait_for_limits = bool(json_setting("ACTA_WAIT_FOR_LIMITS", True))
        self._owner = Owner()
        self._client = Client()
        self._spool = Spool()
        self._outputs = Outputs(
            self._client.queue(target) if target else None, os.environ.get("ACTA_OUTPUT_KEY"), self._spool
        )
        queue = self._client.queue(source) if source else None
        _input_queue.set(queue)
        self._session = Session(queue._http, queue._path) if queue else None
        self._intake = None
        if queue and self._session:
            self._intake = Intake({self._session: queue}, self._session.claim, wait, wait_for_limits)
        self._input: Input | None = None
        self._work_items: dict[str, Input | Output] = {}
        self._has_found_nothing = False
        self._is_in_task = get_current_task() is not None
        if self._is_in_task:
            task_cache(self._until_task_ends)()  # type: ignore[no-untyped-call]
        else:
            atexit.register(self._until_exit)

    def reserve_input(self) -> str:
        self._owner.require("the work item adapter")
        if self._intake:
            if item := self._claim(self._intake):
                return self._set_input(ClaimedInput(item, self._spool))
            self._has_found_nothing = self._input is None
            if (left := remainder()) and left.suspensions:
                raise EmptyQueue(f"the input queue holds its items back: {'; '.join(left.suspensions)}")
        elif self._input is None:
            return self._set_input(StartInput(self._spool))
        raise EmptyQueue("the input queue has no item to claim; set ACTA_WAIT to the seconds to wait for one")

    def release_input(self, item_id: str, state: State, exception: dict[str, Any] | None = None) -> None:
        if self._owner.forked:  # The library also calls this when a child unwinds `with item:`.
            return
        current = self._input
        if current is None or current.is_released:
            self._outputs.enqueue()
            return
        current.is_released = True
        failure = None if state == State.DONE else exception or {}
        try:
            if isinstance(current, ClaimedInput):
                self._release_claimed(current, failure)
            elif isinstance(current, StartInput):
                self._release_start(current, failure)
        finally:
            if not self._is_in_task:  # Nothing else would give the signals back.
                _shutdown.get().__exit__()

    def create_output(self, parent_id: str, payload: Any = None) -> str:
        self._owner.require(parent_id)
        output = self._outputs.create(parent_id, snapshot(payload))
        self._work_items[output.id] = output
        return output.id

    def load_payload(self, item_id: str) -> Any:
        return snapshot(self._work_items[item_id].payload)

    def save_payload(self, item_id: str, payload: Any) -> None:
        work_item, payload = self._own(item_id), snapshot(payload)
        if isinstance(work_item, ClaimedInput) and not work_item.is_released:
            work_item.item.output = payload
        elif payload != work_item.payload:
            if isinstance(work_item, Output):
                work_item.require_open()
            elif isinstance(work_item, ClaimedInput):
                raise ActaError(f"{item_id} can no longer be changed; save it before it is released")
        work_item.payload = payload

    def list_files(self, item_id: str) -> list[str]:
        return self._work_items[item_id].list_files()

    def get_file(self, item_id: str, name: str) -> bytes:
        return self._work_items[item_id].get_file(name)

    def add_file(self, item_id: str, name: str, content: bytes) -> None:
        self._own(item_id).add_file(name, content)

    def remove_file(self, item_id: str, name: str) -> None:
        self._own(item_id).remove_file(name)

    def _own(self, item_id: str) -> Input | Output:
        self._owner.require(item_id)
        return self._work_items[item_id]

    def _claim(self, intake: Intake) -> Item | None:
        """As in `Queue.items`, a signal lets the current input finish, and ends the process at the next one."""
        shutdown, item = _shutdown.get().__enter__(), None
        try:
            while item is None and (items := intake.claim(1, lambda: shutdown.requested)):
                if shutdown.requested:
                    items[0].release()
                elif items[0]._begin():
                    item = items[0]
        finally:
            if item is None:
                shutdown.__exit__()
        if item is None and shutdown.requested:
            if task := get_current_task():
                task.status = Status.PASS
            raise SystemExit(0)
        return item

    def _set_input(self, new: Input) -> str:
        self._outputs.begin_input()
        self._input = self._work_items[new.id] = new
        return new.id

    def _release_claimed(self, current: ClaimedInput, failure: dict[str, Any] | None) -> None:
        item = current.item
        item._session.renew([item])
        if item.lost:
            self._outputs.discard(item.id)
        what = "attach the input's files"
        try:
            if not item.lost or item._time_left() == 0:
                current.store_results()
            what = "add the outputs"
            self._outputs.enqueue()
        except (ActaError, ValueError, OSError) as error:
            self._outputs.discard(item.id)
            item.fail(f"could not {what}: {error}", details=traceback_details(error))
            raise
        if failure is None:
            item.succeed()
        elif _is_interrupted():
            item.release()
        else:
            _fail(item, failure)

    def _release_start(self, start: StartInput, failure: dict[str, Any] | None) -> None:
        if failure is not None:
            start.fail(_message(failure), failure.get("code"))
        try:
            start.store_results()
            self._outputs.enqueue()
        except (ActaError, ValueError, OSError) as error:
            start.fail(start.failure or f"could not add the outputs: {error}", (failure or {}).get("code"))
            raise
        if start.failure and not self._is_in_task:  # No task runner will set the exit status.
            raise ActaError(f"the start input failed: {start.failure}")

    def _keep_unreleased_work(self) -> None:
        if self._input and not self._input.is_released:
            self._input.store_results()
        self._outputs.enqueue()

    def _until_exit(self) -> None:
        if not self._owner.forked:
            try:
                self._keep_unreleased_work()
            finally:
                self._spool.close()

    def _until_task_ends(self) -> Iterator[None]:
        """Complete an input that is still open. If the task failed, the library has failed the input by then."""
        yield
        if self._owner.forked:
            return
        task = get_current_task()
        try:
            if task:
                self._end_task(task)
        except (ActaError, ValueError, OSError) as error:
            # The task runner only logs errors of a teardown, and would exit with 0.
            if task:
                task.status, task.message = Status.FAIL, str(error)
            raise
        finally:
            if self._session:
                self._session.close()
            self._client.close()
            self._spool.close()
            _shutdown.get().__exit__()

    def _end_task(self, task: ITask) -> None:
        if self._input is None:
            # The library requires a first input, but an empty queue is no failure.
            if self._has_found_nothing and task.exc_info and isinstance(task.exc_info[1], EmptyQueue):
                task.status, task.message, task.exc_info = Status.PASS, "", None
        elif task.status == Status.PASS:
            self.release_input(self._input.id, State.DONE)
        else:  # sys.exit and a second signal leave the task without a status. Closing the session releases the input.
            self._keep_unreleased_work()
        if isinstance(self._input, StartInput) and self._input.failure and not task.failed:
            task.status, task.message = Status.FAIL, self._input.failure


def _is_interrupted() -> bool:
    """An interrupt that passes through `for item in inputs` reaches the library as the closing of its generator."""
    error = sys.exc_info()[1]
    return isinstance(error, KeyboardInterrupt) or (isinstance(error, GeneratorExit) and _shutdown.get().requested)


def _message(failure: dict[str, Any]) -> str:
    has_left = isinstance(sys.exc_info()[1], GeneratorExit)
    return str(
        failure.get("message") or ("the robot left its loop before releasing the item" if has_left else "failed")
    )


def _fail(item: Item, failure: dict[str, Any]) -> None:
    task, business = get_current_task(), failure.get("type") == "BUSINESS"
    error = sys.exc_info()[1] or (task.exc_info[1] if task and task.exc_info else None)
    details = traceback_details(error) if error and not business else None
    item.fail(_message(failure), business=business, code=failure.get("code"), details=details)
