"""A Django task as a job."""

import math
import re
from collections.abc import Callable
from typing import Any, TypeVar

from django.utils import timezone
from django.utils.module_loading import import_string
from typing_extensions import Unpack

from .._items.new_items import accepted, encode_items
from .._items.options import ItemOptions, NewItem, check_options
from .._worker.facts import invalid_payload
from .._worker.signature import read_signature
from ._framework import base

T = TypeVar("T")

# The options that a task may have. Django sets the others, or they could leave a result's id without a job.
_OPTIONS = (
    "backoff",
    "cost",
    "expires_at",
    "lane",
    "lease",
    "max_attempts",
    "metadata",
    "retryable",
    "timeout",
    "typed",
)
_ATTRIBUTE = "_acta_options"
# Django has 201 priorities and the ledger 101. Those up to this far from zero stay distinct.
_EXACT_PRIORITIES = 25


def options(**given: Unpack[ItemOptions]) -> Callable[[T], T]:
    """Give a task's jobs options that Django has no name for, such as `max_attempts`, `timeout` and `cost`.

    It goes above or below `@task`. Other backends ignore it.
    """
    check_task_options(given)

    def decorate(task: T) -> T:
        setattr(getattr(task, "func", task), _ATTRIBUTE, given)
        return task

    return decorate


def check_task_options(given: ItemOptions) -> ItemOptions:
    if others := set(given).difference(_OPTIONS):
        raise TypeError(f"a Django task cannot have the option {min(others)!r}; use {', '.join(_OPTIONS)}")
    check_options("options", "plain/", encode_items([{"payload": None, **given}])[0])
    return given


def options_of(task: Any) -> ItemOptions:
    return getattr(task.func, _ATTRIBUTE, ItemOptions())


def to_item(result: Any, defaults: ItemOptions) -> NewItem:
    task = result.task
    _refuse_changed_keys(result)
    payload = {"task": task.module_path, "args": result.args, "kwargs": result.kwargs, "priority": task.priority}
    if run_at := task.run_after:
        payload["run_after"] = run_at.isoformat()
        run_at = run_at if timezone.is_aware(run_at) else timezone.make_aware(run_at, timezone.get_default_timezone())
    own = options_of(task)
    name = re.sub(r"[^A-Za-z0-9._]", "-", task.module_path)[-100:].lstrip("._-") or "task"
    return {
        **defaults,
        **own,
        "metadata": {**defaults.get("metadata", {}), **own.get("metadata", {})},
        "name": name,
        "key": result.id,
        "payload": accepted(name, payload) if arguments_bind(result) else payload,
        "priority": _ledger_priority(int(task.priority)),
        "run_at": run_at,
    }


def _refuse_changed_keys(result: Any) -> None:
    """Django has converted the arguments to JSON's types, except for the keys of dicts."""
    for name, value in [*enumerate(result.args, 1), *result.kwargs.items()]:
        if _has_changed_keys(value):
            raise ValueError(
                f"{result.task.module_path}: argument {name!r} has a dict with a key that is not a string, and would "
                "arrive as one; convert the keys with str(), or pass a list of pairs"
            )


def _has_changed_keys(value: Any) -> bool:
    if isinstance(value, dict):
        return not all(isinstance(key, str) for key in value) or any(map(_has_changed_keys, value.values()))
    return isinstance(value, list) and any(map(_has_changed_keys, value))


def arguments_bind(result: Any) -> bool:
    context = [None] if result.task.takes_context else []
    try:
        read_signature(result.task.func).bind(*context, *result.args, **result.kwargs)
    except (TypeError, ValueError):
        return False
    return True


def read_payload(name: str | None, payload: Any) -> dict[str, Any]:
    """A job from elsewhere, such as a schedule's, needs only the task's path as its name."""
    call: dict[str, Any] = {"task": name, "args": [], "kwargs": {}, "priority": None, "run_after": None}
    if payload is None or (isinstance(payload, dict) and payload.keys() <= call.keys()):
        call.update(payload or {})
        if isinstance(call["task"], str) and isinstance(call["args"], list) and isinstance(call["kwargs"], dict):
            return call
    raise invalid_payload(
        f'{name} has no handler, or is a Django task whose payload is not like {{"args": [], "kwargs": {{}}}}'
    )


class NotATask(ImportError):
    pass


def import_task(path: str) -> Any:
    """Import only a task, so that whoever may add jobs cannot call an arbitrary function."""
    task = import_string(path)
    if not isinstance(task, base.Task):
        raise NotATask(f"{path} is not a task; make @task its outermost decorator")
    return task


def _ledger_priority(priority: int) -> int:
    exact = min(abs(priority), _EXACT_PRIORITIES)
    distance = exact + math.ceil((abs(priority) - exact) / 3)
    return 50 + distance if priority > 0 else 50 - distance
