"""Lets the pickles of release 0.3.0 load. A pickle names the module of each class, and these classes have moved."""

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


def add_former_modules() -> None:
    """Call it after the package's own imports, because `_worker` still exists."""
    for former in _MOVED:
        module = sys.modules.setdefault(f"acta.{former}", ModuleType(f"acta.{former}"))
        vars(module)["__getattr__"] = partial(_find, former)


def _find(former: str, name: str) -> Any:
    """Imports on first use, because `Key` needs an optional package."""
    names, current = _MOVED[former]
    if name not in names:
        raise AttributeError(f"module 'acta.{former}' has no attribute {name!r}")
    return getattr(importlib.import_module(f"acta.{current}"), name)
