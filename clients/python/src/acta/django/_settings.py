"""The client, queues and worker that one entry of `TASKS` describes."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.utils.module_loading import import_string

from .._clients.client import Client
from .._clients.queue import Queue
from .._items.options import ItemOptions
from .._model.wire import NAME_RULE, is_name
from .._producing.producer import BaseQueue
from .._runtime.logger import logger
from ._any_queue import DeclaredQueues, queues_known_to_every_worker, queues_of_tasks
from ._jobs import check_task_options
from ._ledger import RelayingWorker, check_ledger, leave_relay_to_workers, server_of
from ._running import TaskHandler

_OPTIONS = ("CLIENT", "DATABASE", "JOB", "LEDGER", "MIDDLEWARE", "QUEUE_PREFIX", "WORKER")
# A web request must not hang for the client's usual minute.
_TIMEOUT = 10


class Settings:
    def __init__(self, alias: str, entry: Mapping[str, Any]) -> None:
        self._alias = alias
        options = entry.get("OPTIONS", {})
        with self._reading("OPTIONS"):
            if unknown := options.keys() - _OPTIONS:
                raise ValueError(f"{min(unknown)!r} is not one of {', '.join(_OPTIONS)}")
        with self._reading("LEDGER"):
            ledger: str | None = options.get("LEDGER")
            is_in_database = ledger is not None and check_ledger(ledger)
            if ledger is not None and options.get("CLIENT", {}).get("url"):
                raise ValueError("CLIENT has a url too; remove one of them")
        with self._reading("DATABASE"):
            self.database: str | None = options.get("DATABASE", ledger if is_in_database else None)
            if self.database is not None and self.database not in settings.DATABASES:
                raise ValueError(f"{self.database!r} is not in DATABASES")
        with self._reading("JOB"):
            # As with Django's own backends, a task is not retried unless the project asks for that.
            self.job: ItemOptions = {"max_attempts": 1, **check_task_options(options.get("JOB", {}))}
        with self._reading("MIDDLEWARE"):
            middleware = [import_string(path)() for path in _as_list(options.get("MIDDLEWARE", []))]
        with self._reading("CLIENT or MIDDLEWARE"):
            arguments = {"timeout": _TIMEOUT, **options.get("CLIENT", {})}
            if ledger is not None:
                arguments["url"] = "postgres:"  # Any database URL, so that the client does not read ACTA_URL.
            self.client = Client(**arguments, middleware=middleware)
            if ledger is not None:
                self.client._http.endpoint.use_private(partial(server_of, ledger))
        if self.database is not None:
            leave_relay_to_workers(self.client, self.database)
        self._prefix = options.get("QUEUE_PREFIX", "")
        with self._reading("QUEUES"):
            queues = [self.queue(name) for name in _as_list(entry.get("QUEUES") or ["default"])]
        with self._reading("WORKER"):
            self.worker = RelayingWorker(dict.fromkeys(queues, 1), **options.get("WORKER", {}))
        self.worker._handlers.add(None, TaskHandler(alias, self.job))
        self._accepts_any_queue = not entry.get("QUEUES", ["default"])
        self._checked_queues: set[str] = set()
        if self._accepts_any_queue:
            self.worker._served = DeclaredQueues(queues[0], self._other_declared_queues)

    def queue(self, name: str) -> Queue:
        if not is_name(self._prefix + name):
            raise ValueError(f"invalid queue name {self._prefix + name!r}: use {NAME_RULE}")
        return self.client.queue(f"plain/{self._prefix}{name}")

    def name_of(self, queue: str) -> str | None:
        """Django's name for a qualified queue, if it has one."""
        start = f"plain/{self._prefix}"
        return queue.removeprefix(start) if queue.startswith(start) else None

    def warn_if_unserved(self, name: str) -> None:
        """Not an error, because a worker may have been given this queue by name."""
        if not self._accepts_any_queue or name in self._checked_queues:
            return
        self._checked_queues.add(name)
        if name not in queues_known_to_every_worker(self._alias):
            logger.warning(
                "tasks in the queue %r may never run, because QUEUES of TASKS[%r] is empty and no task in an "
                "application's tasks module names it; list the queues in QUEUES, or run `manage.py acta_worker %s`",
                name,
                self._alias,
                name if self._alias == "default" else f"--backend {self._alias} {name}",
            )

    def _other_declared_queues(self) -> list[BaseQueue]:
        names = sorted(queues_of_tasks(self._alias, sys.modules.copy()) - {"default"})
        # Nothing can be enqueued under an invalid name, so it must not stop the worker.
        return [self.queue(name) for name in names if is_name(self._prefix + name)]

    @contextmanager
    def _reading(self, name: str) -> Iterator[None]:
        try:
            yield
        except (ImportError, TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"{name} of TASKS[{self._alias!r}]: {error}") from error


def _as_list(value: Any) -> list[str]:
    if isinstance(value, str | Mapping) or not all(isinstance(member, str) for member in value):
        raise TypeError(f"expected a list of strings, not {value!r}")
    return list(value)


# Django creates a backend for each thread and async request. They share one client and its connections.
_by_alias: dict[str, Settings] = {}


def shared_settings(alias: str, entry: Mapping[str, Any]) -> Settings:
    return _by_alias.get(alias) or _by_alias.setdefault(alias, Settings(alias, entry))


def _forget(setting: str, **_: object) -> None:
    if setting == "TASKS":
        _by_alias.clear()


setting_changed.connect(_forget)
