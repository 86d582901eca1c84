"""The handler that runs Django's tasks."""

import inspect
import traceback
from functools import lru_cache
from typing import Any

from asgiref.sync import sync_to_async
from django.utils import timezone

from .._items.options import ItemOptions, allows_no_retry
from .._model.codec import describe_encrypted
from .._model.errors import AttemptTimedOut, Cancelled, LeaseLost, UnsavableResult
from .._model.job import Job
from .._worker.call import Registration
from .._worker.facts import blame_payload
from .._worker.item import Item
from . import _results
from ._framework import base, normalize_json, signals, task_backends
from ._jobs import NotATask, arguments_bind, import_task, options_of


class TaskHandler(Registration):
    """It takes every job name, because a task may be in any module."""

    def __init__(self, alias: str, defaults: ItemOptions) -> None:
        super().__init__(self._handle)
        self._alias = alias
        self._defaults = defaults

    def obstacle(self, job: Job) -> str | None:
        """During a deploy, a job may be of a newer release than its worker."""
        if not isinstance(path := _enqueued_path(job) or job.name, str):
            return None
        try:
            _is_async(path)
        except (Exception, SystemExit) as error:
            # A newer release may have made this function a task. That is likely only if the backend enqueued the job.
            if _enqueued_path(job) or not isinstance(error, NotATask):
                return f"this worker has no handler for {job.name}, and cannot import its task: {error!r}"
        return None

    def is_async(self, job: Job) -> bool:
        try:
            return _is_async(_enqueued_path(job) or job.name)
        except (Exception, SystemExit):  # The call then fails its job in the same way.
            return False

    def forbids_retry(self, job: Job) -> bool:
        try:
            task = import_task(_enqueued_path(job) or job.name or "")
        except (Exception, SystemExit):  # No task runs, so a retry repeats nothing.
            return False
        return allows_no_retry({**self._defaults, **options_of(task)})

    def _handle(self, item: Item) -> Any:
        run = _TaskRun(task_backends[self._alias], item)
        return run.run_async() if inspect.iscoroutinefunction(run.result.task.func) else run.run()


def _enqueued_path(job: Job) -> Any:
    return job.payload.get("task") if isinstance(job.payload, dict) else None


@lru_cache(maxsize=1024)
def _is_async(path: str) -> bool:
    return inspect.iscoroutinefunction(import_task(path).func)


class _TaskRun:
    def __init__(self, backend: Any, item: Item) -> None:
        self.result = _results.of_job(item, backend._settings.name_of(item.queue), backend.alias)
        self._sender = type(backend)
        self._attempt = item._attempt

    def run(self) -> Any:
        self._send(signals.task_started)
        try:
            return self._succeed(self._call())
        except (Exception, SystemExit) as error:
            self._fail(error)
            raise

    async def run_async(self) -> Any:
        """Send the signals on a thread, because their receivers may use the ORM."""
        await sync_to_async(self._send)(signals.task_started)
        try:
            return await sync_to_async(self._succeed)(await self._call())
        except (Exception, SystemExit) as error:
            await sync_to_async(self._fail)(error)
            raise

    def _call(self) -> Any:
        result = self.result
        context = [base.TaskContext(task_result=result)] if result.task.takes_context else []
        return result.task.func(*context, *result.args, **result.kwargs)

    def _succeed(self, value: Any) -> Any:
        try:
            output = normalize_json(value)
        except (TypeError, ValueError) as error:
            if self._attempt.cipher.encrypts:
                raise UnsavableResult(describe_encrypted("the task's return value is not JSON", error)) from None
            raise UnsavableResult(f"the task's return value is not JSON: {error}") from error
        self._finish(status=_results.Status.SUCCESSFUL, _return_value=output)
        return output

    def _fail(self, error: BaseException) -> None:
        """Send `task_finished` only if the failure may be final. A task that will run again has not finished."""
        if isinstance(error, Cancelled | LeaseLost) and not isinstance(error, AttemptTimedOut):
            return
        if self._refuses_arguments(error):
            blame_payload(error)
        if not self._attempt.failure_log.may_be_final(self._attempt.outcome or self._attempt.outcome_of_error(error)):
            return
        path, text = f"{type(error).__module__}.{type(error).__qualname__}", "".join(traceback.format_exception(error))
        self.result.errors.append(base.TaskError(exception_class_path=path, traceback=text))
        self._finish(status=_results.Status.FAILED)

    def _refuses_arguments(self, error: BaseException) -> bool:
        """Decided after the call, because a decorator may supply arguments that the payload lacks."""
        if type(error) is not TypeError or arguments_bind(self.result):
            return False
        body = getattr(inspect.unwrap(self.result.task.func), "__code__", None)
        return all(frame.f_code is not body for frame, _ in traceback.walk_tb(error.__traceback__))

    def _finish(self, **values: Any) -> None:
        self.result.update(finished_at=timezone.now(), **values)
        self._send(signals.task_finished)

    def _send(self, signal: Any) -> None:
        """A receiver's error is logged, and does not decide the job."""
        signal.send_robust(self._sender, task_result=self.result)
