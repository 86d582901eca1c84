"""A job as a Django task's result."""

import re
import secrets
from contextlib import AbstractContextManager, nullcontext, suppress
from datetime import datetime
from typing import Any

from django.conf import settings
from django.utils import timezone

from .._model.job import Failure, Job
from .._model.wire import parse_time
from ._framework import TaskResult, TaskResultDoesNotExist, base
from ._jobs import import_task, read_payload

Status = base.TaskResultStatus

_STATUS_OF_STATE = {
    "claimed": Status.RUNNING,
    "running": Status.RUNNING,
    "succeeded": Status.SUCCESSFUL,
    "failed": Status.FAILED,
    "cancelled": Status.FAILED,
}


class Result(TaskResult):
    """Until its transaction commits there is no job to read, so a refresh changes nothing."""

    def refresh(self) -> None:
        with self._allowing_absence():
            super().refresh()

    async def arefresh(self) -> None:
        with self._allowing_absence():
            await super().arefresh()

    def update(self, **values: Any) -> None:
        for name, value in values.items():
            object.__setattr__(self, name, value)

    def _allowing_absence(self) -> AbstractContextManager[None]:
        return nullcontext() if self.enqueued_at else suppress(TaskResultDoesNotExist)


def new_id(queue_name: str) -> str:
    """It is the job's key, since a job has no id of its own until it is delivered. Keys are found by queue."""
    return f"{secrets.token_hex(12)}-{queue_name}"


def queue_name_in(result_id: str) -> str | None:
    match = re.fullmatch(r"[0-9a-f]{24}-([A-Za-z0-9._-]+)", result_id)
    return match[1] if match else None


def ready(task: Any, result_id: str, args: Any, kwargs: Any, alias: str) -> Result:
    times = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
    return Result(
        task=task,
        id=result_id,
        status=Status.READY,
        args=args,
        kwargs=kwargs,
        backend=alias,
        errors=[],
        worker_ids=[],
        **times,
    )


def of_call(call: dict[str, Any], result_id: str, queue_name: str, alias: str) -> Result:
    run_after = call["run_after"] and datetime.fromisoformat(call["run_after"])
    task = import_task(call["task"])
    task = task.using(priority=call["priority"], queue_name=queue_name, run_after=run_after, backend=alias)
    return ready(task, result_id, call["args"], call["kwargs"], alias)


def of_job(job: Job, queue_name: str, alias: str) -> Result:
    """The ledger keeps a job's latest claim and failure, so these stand for the earlier ones."""
    result_id = job.key if job.key and queue_name_in(job.key) else job.id
    result = of_call(read_payload(job.name, job.payload), result_id, queue_name, alias)
    result.update(
        status=_STATUS_OF_STATE.get(job.state, Status.READY),
        enqueued_at=_time(job, "createdAt"),
        started_at=_time(job, "claimedAt"),
        last_attempted_at=_time(job, "claimedAt"),
        finished_at=_time(job, "finishedAt"),
        worker_ids=[job.raw.get("claimedBy", "")] * job.attempts,
        _return_value=job.output,
    )
    if job.failure:
        result.errors.append(_error(job.failure))
    if job.state == "cancelled":
        result.errors.append(base.TaskError(exception_class_path="acta.Cancelled", traceback="the job was cancelled"))
    return result


def _time(job: Job, name: str) -> datetime | None:
    time = parse_time(job.raw[name]) if job.raw.get(name) else None
    return timezone.make_naive(time, timezone.get_default_timezone()) if time and not settings.USE_TZ else time


def _error(failure: Failure) -> Any:
    traceback = failure.details.get("traceback") if isinstance(failure.details, dict) else None
    return base.TaskError(exception_class_path=_class_path(failure), traceback=traceback or failure.message)


def _class_path(failure: Failure) -> str:
    """The code of an exception is its class's name, and the message has that name with its module."""
    if failure.kind == "business":
        return "acta.BusinessException"
    if failure.code == "timeout":
        return "acta.AttemptTimedOut"
    if failure.code and (match := re.search(rf"^(\S+\.)?{re.escape(failure.code)}(:|$)", failure.message, re.M)):
        return f"{match[1] or 'builtins.'}{failure.code}"
    return "acta.ActaError"
