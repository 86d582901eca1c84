"""Middleware that gives each handler what Django gives each request: its own, working database connections."""

import asyncio
import importlib
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress

from .._runtime.process import Owner


def is_in_use() -> bool:
    return "django.db" in sys.modules and bool(sys.modules["django.conf"].settings.configured)


def renew_connections(_: object) -> Iterator[None]:
    """The hook of blocking handlers. Without it, a thread would keep a broken connection for ever."""
    owner, close_old_connections = Owner(), sys.modules["django.db"].close_old_connections
    close_old_connections()
    try:
        yield
    finally:
        if not owner.forked:
            close_old_connections()


async def own_orm_thread(_: object) -> AsyncIterator[None]:
    """The hook of async handlers. Without it, all their queries would take turns on one thread and connection."""
    owner, sync = Owner(), importlib.import_module("asgiref.sync")
    context = await sync.ThreadSensitiveContext().__aenter__()
    try:
        yield
    finally:
        # If `__aexit__` is skipped, the thread ends when the context is collected.
        if not owner.forked:
            with suppress(asyncio.CancelledError):  # The handler has ended, so its outcome stands.
                if context in sync.SyncToAsync.context_to_thread_executor:  # Otherwise no thread was started.
                    await asyncio.shield(sync.sync_to_async(sys.modules["django.db"].connections.close_all)())
                await context.__aexit__(None, None, None)
