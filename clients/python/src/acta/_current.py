"""The item that the running code is processing."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING

from ._errors import ActaError

if TYPE_CHECKING:
    from ._worker.item import Item

current: ContextVar[Item | None] = ContextVar("acta.item", default=None)


def current_item() -> Item:
    """The item of the handler, task or `with item:` block that is running. A batch handler has none."""
    if (item := current.get()) is None:
        raise ActaError("no item is being processed here; call current_item() in a task that a worker runs")
    return item
