"""Keeps the module names of earlier releases. A pickle or a saved step names the module of each class."""

import importlib
import sys
from functools import partial
from types import ModuleType
from typing import Any

# For each module of 0.3.0: the names that a pickle may hold, and where they are now.
_MOVED = {
    "_async_item": (("AsyncChildren", "AsyncItem"), "_worker.async_item"),
    "_attachment": (("Attachment",), "_attachments.attachment"),
    "_children": (("Children",), "_worker.waits.family"),
    "_cipher": (("Cipher",), "_encryption.cipher"),
    "_current": (("current_item",), "_worker.item"),
    "_driver": (("Driver",), "testing"),
    "_isolation": (("Isolation",), "_worker.isolation.isolated"),
    "_item": (("Item",), "_worker.item"),
    "_key": (("Key",), "_encryption.keys"),
    "_task": (("Task",), "_worker.task"),
    "_worker": (("Worker",), "_worker.worker"),
}

# The modules of 0.4.0 that have moved whole, by their folders. `acta._job` is now `acta._model.job`.
_GROUPED = {
    "_clients": ("async_client", "client", "queue"),
    "_hooks": ("middleware",),
    "_items": ("options",),
    "_model": ("errors", "job", "remainder", "wire", "workflow"),
    "_producing": ("following", "operations", "schedule"),
    "_runtime": ("contact", "loops", "openssl"),
    "_transport": ("attempts", "connections", "http"),
}
FORMER_NAMES = {f"acta.{folder}.{name}": f"acta._{name}" for folder, names in _GROUPED.items() for name in names}


def add_former_modules() -> None:
    """Call it after the package's own imports, because `_worker` still exists."""
    for current, former in FORMER_NAMES.items():
        sys.modules[former] = sys.modules[current]
        setattr(sys.modules["acta"], former.removeprefix("acta."), sys.modules[current])
    for former in _MOVED:
        module = sys.modules.setdefault(f"acta.{former}", ModuleType(f"acta.{former}"))
        vars(module)["__getattr__"] = partial(_find, former)


def _find(former: str, name: str) -> Any:
    """Imports on first use, because `Key` needs an optional package."""
    names, current = _MOVED[former]
    if name not in names:
        raise AttributeError(f"module 'acta.{former}' has no attribute {name!r}")
    return getattr(importlib.import_module(f"acta.{current}"), name)
