"""A worker's handlers, and what surrounds each call."""

import inspect
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from ._item import Item

Handler = Callable[[Item], Any]


class Handlers:
    def __init__(self) -> None:
        self._by_name: dict[str | None, tuple[Handler, bool]] = {}

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def add(self, name: str | None, handler: Handler) -> None:
        if name in self._by_name:
            raise ValueError(f"there is already a handler for {name or 'all jobs'}; give each its own job name")
        self._by_name[name] = handler, inspect.iscoroutinefunction(handler)

    @property
    def names(self) -> list[str] | None:
        """The job names to claim, or None for all."""
        return None if None in self._by_name else sorted(filter(None, self._by_name))

    def is_async(self, item: Item) -> bool:
        return self._of(item)[1]

    def call(self, item: Item, wait: Callable[[Item, Awaitable[None]], None]) -> None:
        """`wait` runs the result of a function that turns out to be async, such as one under a decorator."""
        item.check()
        item._refuse_repeat()
        _close_old_django_connections()
        try:
            with item._processing():
                output = self._of(item)[0](item)
                if inspect.iscoroutine(output):
                    wait(item, _keep_output(item, output))
                elif output is not None:
                    item.output = output
        finally:
            if not item._session.owner.forked:
                _close_old_django_connections()

    async def call_async(self, item: Item) -> None:
        await item.aio.check()
        item._refuse_repeat()
        with item._processing():
            await _keep_output(item, self._of(item)[0](item))

    def _of(self, item: Item) -> tuple[Handler, bool]:
        return self._by_name.get(item.name) or self._by_name[None]


async def _keep_output(item: Item, work: Awaitable[Any]) -> None:
    if (output := await work) is not None:
        item.output = output


def _close_old_django_connections() -> None:
    """Django does this around each request. Without it, a thread would keep a broken connection for ever."""
    if (database := sys.modules.get("django.db")) and sys.modules["django.conf"].settings.configured:
        database.close_old_connections()
