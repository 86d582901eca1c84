"""Enqueues Django's tasks, and finds their results."""

import json
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import Any

from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils import timezone

from .._clients.queue import Queue
from .._items.new_items import encode_items
from .._items.options import NewItem
from .._model.errors import ApiError, BusinessException
from .._model.job import Job, Staged
from .._model.json import snapshot
from .._model.wire import is_name
from .._producing import operations
from .._runtime.stages import complete
from .._transaction import outbox
from .._worker.worker import Worker
from . import _jobs, _results
from ._framework import BaseTaskBackend, InvalidTask, TaskResultDoesNotExist, signals, task_backends
from ._results import Result
from ._settings import Settings, shared_settings


class Backend(BaseTaskBackend):
    """The `BACKEND` of an entry of `TASKS`. Django's queue NAME is the queue `plain/NAME`."""

    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._entry = params

    @property
    def _settings(self) -> Settings:
        """Read on demand and not at the first `@task`, because the middleware may import that task's module."""
        return shared_settings(self.alias, self._entry)

    def check(self, **_: Any) -> list[Any]:
        try:
            shared_settings(self.alias, self._entry)
        except ImproperlyConfigured as error:
            return [checks.Error(str(error), id="acta.E001")]
        return []

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Result:
        """The job exists only if the current transaction commits."""
        self.validate_task(task)
        try:
            _jobs.import_task(task.module_path)
        except ImportError as error:
            raise InvalidTask(f"a worker could not import this task: {error}") from error
        result = _results.ready(task, _results.new_id(task.queue_name), args, kwargs, self.alias)
        target, items = self._settings.queue(task.queue_name), [_jobs.to_item(result, self._settings.job)]
        self._settings.warn_if_unserved(task.queue_name)
        if self._settings.database:
            connection = connections[self._settings.database]
            target.enqueue_many_in(connection, items)
            _after_commit([connection], partial(self._announce, result))
        else:
            send = partial(self._send_after_commit, target, result)
            complete(target._middleware.enqueue(target.name, items, send, is_async=False))
        return result

    def get_result(self, result_id: str) -> Result:
        result_id = str(result_id)
        try:
            result = self._from_ledger(result_id)
            if not result and self._settings.database:
                # A relay may move the row between the first two reads.
                result = self._from_outbox(result_id) or self._from_ledger(result_id)
        except (BusinessException, ImportError) as error:
            raise TaskResultDoesNotExist(f"{result_id}: {error}") from error
        if not result:
            raise TaskResultDoesNotExist(result_id)
        return result

    async def _send_after_commit(self, target: Queue, result: Result, items: list[NewItem]) -> list[Staged]:
        def send() -> None:
            context.run(target._http.run, operations.add(target._path, encode_items(items), None))
            self._announce(result)

        in_use, context = connections.all(initialized_only=True), copy_context()
        if any(each.connection is not None and not (each.in_atomic_block or each.autocommit) for each in in_use):
            raise ImproperlyConfigured("without autocommit, tasks need the option DATABASE to be part of a transaction")
        # Check the job now, while an error can still roll the transaction back.
        items[0]["payload"] = snapshot(items[0]["payload"])
        outbox.checked_payload(result.task.module_path, target.name, encode_items(items)[0])
        _after_commit(in_use, send)
        return [Staged(None, None)]

    def _announce(self, result: Result) -> None:
        result.update(enqueued_at=timezone.now())
        signals.task_enqueued.send(type(self), task_result=result)

    def _from_ledger(self, result_id: str) -> Result | None:
        try:
            job = self._find_job(result_id)
        except ApiError as error:
            if error.code != "not-found":
                raise
            return None
        name = self._settings.name_of(job.queue) if job else None
        if not (job and name and self._has_queue(name)):
            return None
        # If either is still encrypted, this raises the reason.
        job.payload, job.output = map(self._settings.client._cipher.decrypt, (job.payload, job.output))
        return _results.of_job(job, name, self.alias)

    def _find_job(self, result_id: str) -> Job | None:
        if name := _results.queue_name_in(result_id):
            return next(self._settings.queue(name).find(key=result_id), None) if self._has_queue(name) else None
        return self._settings.client.job(result_id) if is_name(result_id) else None

    def _from_outbox(self, result_id: str) -> Result | None:
        """A page that follows an enqueue may ask for the result before a relay has delivered the job."""
        connection, table = connections[self._settings.database], self._settings.client._staging.table
        if not (name := _results.queue_name_in(result_id)):
            return None
        if "." not in table and table not in connection.introspection.table_names():
            return None
        table = ".".join(map(connection.ops.quote_name, table.split(".")))
        with connection.cursor() as cursor:
            cursor.execute(f"SELECT payload FROM {table} WHERE options LIKE %s", [f'%"key":"{result_id}"%'])
            row = cursor.fetchone()
        if not row:
            return None
        payload = self._settings.client._cipher.decrypt(json.loads(row[0]))
        return _results.of_call(_jobs.read_payload(None, payload), result_id, name, self.alias)

    def _has_queue(self, name: str) -> bool:
        return name in self.queues if self.queues else is_name(name)


def _after_commit(candidates: list[Any], action: Callable[[], None]) -> None:
    """Act once none of these connections is in a transaction, unless one rolls back."""
    waiting = {connection for connection in candidates if connection.in_atomic_block}

    def committed(connection: Any) -> None:
        # In a `TestCase`, both the test kit and `captureOnCommitCallbacks` may call this.
        if connection in waiting:
            waiting.remove(connection)
            if not waiting:
                action()

    if not waiting:
        action()
    for connection in list(waiting):
        connection.on_commit(partial(committed, connection))


def worker(backend: str = "default") -> Worker:
    """The worker that `acta_worker` runs. Add batch and on-failure handlers to it in a `tasks` module."""
    return _settings_of(backend).worker


def queue(name: str = "default", backend: str = "default") -> Queue:
    """One of the backend's `QUEUES`, with its client and middleware, for schedules and for jobs of other handlers."""
    if (known := task_backends[backend].queues) and name not in known:
        raise ImproperlyConfigured(f"{name!r} is not in QUEUES of TASKS[{backend!r}]: {', '.join(sorted(known))}")
    return _settings_of(backend).queue(name)


def _settings_of(alias: str) -> Settings:
    backend = task_backends[alias]
    if isinstance(backend, Backend):
        return backend._settings
    # Tests often use another backend, and must still be able to import the modules that register handlers.
    return shared_settings(alias, {"QUEUES": sorted(backend.queues)})
