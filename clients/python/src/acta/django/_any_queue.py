"""An empty `QUEUES` lets a task name any queue, while a worker needs a list of them."""

import sys
from collections.abc import Callable, Iterable
from types import ModuleType
from typing import Any

from django.apps import apps

from .._producing.producer import BaseQueue
from .._worker.served import Served
from ._framework import base


class DeclaredQueues(Served):
    """The first queue and the others that tasks name, which are not known until the worker starts.

    It does not ask the server for its queues, because those may belong to other applications.
    """

    def __init__(self, first: BaseQueue, find_others: Callable[[], list[BaseQueue]]) -> None:
        super().__init__({first: 1})
        self._find_others = find_others

    def at_start(self) -> Served:
        return Served(dict.fromkeys([self.first, *self._find_others()], 1))


def queues_known_to_every_worker(alias: str) -> set[str]:
    """A worker imports each application's `tasks` module, but perhaps no other that this process has."""
    return {"default"} | queues_of_tasks(alias, (f"{app.name}.tasks" for app in apps.get_app_configs()))


def queues_of_tasks(alias: str, module_names: Iterable[str]) -> set[str]:
    names = set()
    for module_name in module_names:
        for value in _members(sys.modules.get(module_name)):
            # `isinstance` would evaluate lazy objects.
            if issubclass(type(value), base.Task) and value.backend == alias:
                names.add(value.queue_name)
    return names


def _members(module: object) -> list[Any]:
    if not issubclass(type(module), ModuleType):
        return []
    # `vars` would load a lazy module.
    return list(object.__getattribute__(module, "__dict__").values())
