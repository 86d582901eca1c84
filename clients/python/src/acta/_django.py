"""Django closes old connections around each request. Without that, a thread would keep a broken one for ever."""

import importlib
import sys

_async_handlers: set[object] = set()


def is_in_use() -> bool:
    return "django.db" in sys.modules and bool(sys.modules["django.conf"].settings.configured)


def close_old_connections() -> None:
    if is_in_use():
        sys.modules["django.db"].close_old_connections()


async def before_async_handler(handler: object) -> None:
    _async_handlers.add(handler)
    await _on_orm_thread(handler)


async def after_async_handler(handler: object) -> None:
    _async_handlers.discard(handler)
    await _on_orm_thread(handler)


async def _on_orm_thread(handler: object) -> None:
    await importlib.import_module("asgiref.sync").sync_to_async(_close_shared_connections)(handler)


def _close_shared_connections(handler: object) -> None:
    """Async handlers share one thread's connections. While another may have a cursor open, a working one stays."""
    if _async_handlers <= {handler}:
        close_old_connections()
        return
    for connection in sys.modules["django.db"].connections.all():
        if connection.connection is not None and connection.errors_occurred and not connection.is_usable():
            connection.close()
