"""Runs `robocorp-workitems` robots on Acta's queues: set RC_WORKITEM_ADAPTER=acta.robocorp.ActaAdapter."""

import atexit
import math
import os
import sys
from collections.abc import Iterator
from typing import Any

from robocorp import log
from robocorp.tasks import ITask, Status, get_current_task, task_cache
from robocorp.workitems import BaseAdapter, EmptyQueue, State

from ._clients.client import Client
from ._clients.queue import Queue
from ._model.errors import ActaError
from ._model.json import snapshot
from ._model.remainder import Remainder, suggest
from ._model.wire import seconds, to_seconds
from ._robocorp.failures import Failure, as_reported, from_early_end, from_exception, is_deliberate, warn_if_left_open
from ._robocorp.files import Spool
from ._robocorp.inputs import ClaimedInput, Input, StartInput, json_setting
from ._robocorp.outputs import Output, Outputs
from ._runtime.process import Owner, PerProcess
from ._worker import outcome
from ._worker.attempt import Attempt
from ._worker.facts import origin_of
from ._worker.intake import Intake
from ._worker.queue_worker import QueueWorker
from ._worker.shutdown import Shutdown

__all__ = ["ActaAdapter", "remainder"]

_input_queue: PerProcess[Queue | None] = PerProcess(lambda: None)
# Each task has its own adapter, but a signal is meant for the whole run.
_shutdown = PerProcess(Shutdown)


def remainder() -> Remainder | None:
    """What the latest task left in its input queue, and why. None until it has run out of inputs."""
    queue = _input_queue.get()
    return queue.remainder if queue else None


class ActaAdapter(BaseAdapter):
    """Reads inputs from ACTA_INPUT_QUEUE and adds outputs to ACTA_OUTPUT_QUEUE.

    Like a change to the payload, an added or removed file counts only after the work item's `save()`.
    """

    def __init__(self) -> None:
        _hide_secrets()
        source, target = os.environ.get("ACTA_INPUT_QUEUE"), os.environ.get("ACTA_OUTPUT_QUEUE")
        if not source and not target:
            raise ActaError("set ACTA_INPUT_QUEUE, ACTA_OUTPUT_QUEUE or both to a queue, such as transactions/invoices")
        if math.isnan(wait := to_seconds(os.environ.get("ACTA_WAIT"))):  # It is not text such as 10m.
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
        self._queue_worker = QueueWorker(queue._http, queue._path, middleware=queue._middleware) if queue else None
        self._intake = None
        if queue and self._queue_worker:
            self._intake = Intake({self._queue_worker: queue}, self._queue_worker.claim, wait, wait_for_limits)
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
        if self._input and self._input.awaits_cause:
            self._fail_open_input(_current_error())
        if self._intake:
            if attempt := self._claim(self._intake):
                return self._set_input(ClaimedInput(attempt, self._spool))
            left = remainder()
            if left and left.reason == "no-such-queue" and self._input is None:
                raise _missing_queue(left)
            self._has_found_nothing = self._input is None
            if left and left.suspensions:
                raise EmptyQueue(f"the input queue holds its items back: {'; '.join(left.suspensions)}")
        elif self._input is None:
            return self._set_input(StartInput(self._spool))
        raise EmptyQueue("the input queue has no item to claim; set ACTA_WAIT to the seconds to wait for one")

    def release_input(self, item_id: str, state: State, exception: dict[str, Any] | None = None) -> None:
        if self._owner.forked:  # The library also calls this when a child unwinds `with item:`.
            return
        error = _current_error()
        try:
            if state == State.DONE:
                self._release(None)
            elif error is None or exception != as_reported(error):  # The robot called `fail`.
                self._release(exception or {}, error)
            elif not isinstance(error, GeneratorExit):
                self._release(from_exception(error), error)
            elif is_deliberate(error):
                self._release(from_early_end())
            elif self._input:
                self._input.awaits_cause = True
        finally:
            if not self._is_in_task:  # Nothing else would restore the signal handlers.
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

    def _claim(self, intake: Intake) -> Attempt | None:
        """As in `Queue.items`, a signal lets the current input finish, and ends the process at the next one."""
        shutdown, attempt = _shutdown.get().__enter__(), None
        try:
            while attempt is None and (attempts := intake.claim(1, lambda: shutdown.requested)):
                if shutdown.requested:
                    attempts[0].settle(outcome.RELEASE)
                elif attempts[0].begin():
                    attempt = attempts[0]
        finally:
            if attempt is None:
                shutdown.__exit__()
        if attempt is None and shutdown.requested:
            if task := get_current_task():
                task.status = Status.PASS
            raise SystemExit(0)
        return attempt

    def _set_input(self, new: Input) -> str:
        self._outputs.begin_input()
        self._input = self._work_items[new.id] = new
        return new.id

    def _release(self, failure: Failure | None, cause: BaseException | None = None) -> None:
        current = self._input
        if current is None or current.is_released:
            self._outputs.enqueue()
            return
        current.is_released = True
        if isinstance(current, ClaimedInput):
            self._release_claimed(current, failure, cause)
        elif isinstance(current, StartInput):
            self._release_start(current, failure)

    def _release_claimed(self, current: ClaimedInput, failure: Failure | None, cause: BaseException | None) -> None:
        item, attempt = current.item, current.attempt
        attempt.holder.leave_timeout(attempt)  # The work is done, however long the server takes to record it.
        attempt.holder.renew([attempt])
        if item.lost:
            self._outputs.discard(item.id)
        what = "attach the input's files"
        try:
            if not item.lost or attempt.time_left() == 0:
                current.store_results()
            what = "add the outputs"
            self._outputs.enqueue()
        except (ActaError, ValueError, OSError) as error:
            self._outputs.discard(item.id)
            failed = outcome.failure(f"could not {what}: {error}", details=outcome.traceback_details(error))
            attempt.settle(failed, origin_of(error))
            raise
        if failure is None:
            item.succeed()
        elif isinstance(cause, KeyboardInterrupt):
            attempt.settle(outcome.from_exception(cause), "worker")
        elif cause and origin_of(cause) == "ledger" and failure.get("type") != "BUSINESS":
            attempt.settle(outcome.from_exception(cause), "ledger")
        else:
            business = failure.get("type") == "BUSINESS"
            details = outcome.traceback_details(cause) if cause and not business else failure.get("details")
            warn_if_left_open(item.id, failure)
            failed = outcome.failure(_message(failure), business, failure.get("code"), details)
            attempt.settle(failed, origin_of(cause) if cause and not business else None)

    def _release_start(self, start: StartInput, failure: Failure | None) -> None:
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

    def _fail_open_input(self, error: BaseException | None) -> None:
        """Fail the open input if there is a sign of failure. Otherwise only keep its work; closing releases it."""
        if (current := self._input) and not current.is_released:
            has_failed = isinstance(current, ClaimedInput) and isinstance(error, Exception | SystemExit)
            if has_failed or current.awaits_cause:
                self._release(from_exception(error), error)
            else:
                current.store_results()
        self._outputs.enqueue()

    def _until_exit(self) -> None:
        if not self._owner.forked:
            try:
                self._fail_open_input(getattr(sys, "last_value", None))
            finally:
                self._spool.close()

    def _until_task_ends(self) -> Iterator[None]:
        """Settle an input that is still open, now that the task's outcome is known."""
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
            if self._queue_worker:
                self._queue_worker.close()
            self._client.close()
            self._spool.close()
            _shutdown.get().__exit__()

    def _end_task(self, task: ITask) -> None:
        if self._input is None:
            # The library requires a first input, but an empty queue is no failure.
            if self._has_found_nothing and task.exc_info and isinstance(task.exc_info[1], EmptyQueue):
                task.status, task.message, task.exc_info = Status.PASS, "", None
        elif task.status == Status.PASS and not self._input.awaits_cause:
            self._release(None)
        else:
            self._fail_open_input(_current_error())
        if isinstance(self._input, StartInput) and self._input.failure and not task.failed:
            task.status, task.message = Status.FAIL, self._input.failure


def _hide_secrets() -> None:
    """The task runner logs arguments and variables."""
    for name in ("ACTA_TOKEN", "ACTA_ENCRYPTION_KEYS"):
        for secret in os.environ.get(name, "").replace(",", " ").split():
            log.hide_from_output(secret)


def _current_error() -> BaseException | None:
    """The runner stores a task's exception, but sys.exit and an interrupt are still propagating in its teardown."""
    task = get_current_task()
    return sys.exc_info()[1] or (task.exc_info[1] if task and task.exc_info else None)


def _message(failure: Failure) -> str:
    return str(failure.get("message") or "failed")


def _missing_queue(left: Remainder) -> ActaError:
    hint = f" ({suggest(left.other_queues)})" if left.other_queues else ""
    return ActaError(
        f"the input queue {left.queue} does not exist{hint}; correct ACTA_INPUT_QUEUE, "
        f"or create the queue with `orchestrator queues create {left.queue}`"
    )
