"""A connection pool for each process."""

# The first connection would import this, and a fork at that moment would leave the child with a held import lock.
import encodings.idna  # noqa: F401
import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any
from weakref import WeakSet

import httpx

from ._process import PerProcess, at_fork
from ._trust import ReloadingContext, Verify, resolve

# No connection limit: a heartbeat must never wait behind other requests.
_LIMITS = httpx.Limits(max_connections=None)

_sockets: WeakSet[socket.socket] = WeakSet()


class Connections:
    def __init__(self, headers: dict[str, str], verify: Verify) -> None:
        trusted = resolve(verify)

        def create() -> httpx.Client:
            context = ReloadingContext(trusted) if isinstance(trusted, Path) else trusted
            return httpx.Client(headers=headers, verify=context, limits=_LIMITS)

        self._clients = PerProcess(create)
        self._clients.get()  # Report invalid settings now.

    def request(self, method: str, url: str, **options: Any) -> httpx.Response:
        return self._clients.get().request(method, url, extensions={"trace": _record_socket}, **options)

    def close(self) -> None:
        self._clients.get().close()


def _record_socket(event: str, info: dict[str, Any]) -> None:
    if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
        _sockets.add(info["return_value"].get_extra_info("socket"))


def _drop_inherited_sockets() -> None:
    """Close the child's descriptors, which would hide the parent's disconnect from the server. This sends nothing."""
    for inherited in list(_sockets):
        with suppress(OSError):
            os.close(inherited.detach())
    _sockets.clear()


at_fork(after_in_child=_drop_inherited_sockets)
