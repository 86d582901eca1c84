"""A worker's handlers, and what surrounds each call."""

import asyncio
import inspect
import pickle
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from . import _django
from ._http import logger
from ._item import Item, Processing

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
        _django.close_old_connections()
        try:
            self.call_bare(item, wait)
        finally:
            if not item._session.owner.forked:
                _django.close_old_connections()

    def call_bare(self, item: Item, wait: Callable[[Item, Awaitable[None]], None]) -> None:
        """Without closing Django's connections, on which a test may have its transaction."""
        item.check()
        item._refuse_repeat()
        with Processing(item):
            output = self._of(item)[0](item)
            if inspect.iscoroutine(output):
                wait(item, _await_handler(item, lambda: output))
            elif output is not None:
                item.output = output

    async def call_async(self, item: Item) -> None:
        await item.aio.check()
        item._refuse_repeat()
        with Processing(item):
            await _await_handler(item, lambda: self._of(item)[0](item))

    def conclude(self, item: Item, error: BaseException | None) -> None:
        """Give the item the outcome of its handler, unless that has settled it."""
        if item._outcome is None:
            item._conclude(error)
        elif error and not item.lost:
            logger.error("the handler raised after it had settled %s", item.id, exc_info=error)

    def pickled(self) -> bytes:
        """For another process, which imports each function by its name."""
        for name, (handler, _) in self._by_name.items():
            try:
                pickle.loads(pickle.dumps(handler))
            except Exception as error:
                raise ValueError(
                    f"with isolation, a child process must import the handler for {name or 'all jobs'}; "
                    f"define it with `def` at the top level of a module ({error})"
                ) from None
        return pickle.dumps(self)

    def _of(self, item: Item) -> tuple[Handler, bool]:
        return self._by_name.get(item.name) or self._by_name[None]


async def _await_handler(item: Item, handler: Callable[[], Any]) -> None:
    uses_django = _django.is_in_use()
    try:
        if uses_django:
            await _django.before_async_handler(item)
        try:
            result = handler()
            if (output := await result if inspect.isawaitable(result) else result) is not None:
                item.output = output
        finally:
            if not item._session.owner.forked:
                await item._calls.end()
    finally:
        if uses_django and not item._session.owner.forked:
            with suppress(asyncio.CancelledError):  # The handler has ended, so its outcome stands.
                await _django.after_async_handler(item)
