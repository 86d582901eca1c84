"""Opens a coroutine's connections. httpx itself would look up names and set up TLS in the application's threads."""

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import zip_longest
from typing import Any

import httpcore
import httpx

from .._runtime.threads import connection_threads
from .delays import local_work
from .trust import ReloadingContext

# How long an address may be silent before the next one is tried as well, as in RFC 8305.
_HEAD_START = 0.25

_Stream = httpcore.AsyncNetworkStream


class AsyncTransport(httpx.AsyncBaseTransport):
    """Has a pool for each secret, because a connection from before a secret may lead to another user's listener."""

    def __init__(self, **options: Any) -> None:
        self._create = partial(_Pool, **options)
        self._pools: dict[str | None, _Pool] = {}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        credentials = request.headers.get("authorization")
        for other in self._pools.keys() - {credentials}:
            if other in self._pools and self._pools[other].is_idle:
                await self._pools.pop(other).aclose()
        if credentials not in self._pools:
            self._pools[credentials] = self._create()
        return await self._pools[credentials].handle_async_request(request)

    async def aclose(self) -> None:
        for pool in list(self._pools.values()):
            await pool.aclose()


class _Pool(httpx.AsyncHTTPTransport):
    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        # httpx has no argument for this.
        self._pool._network_backend = _Backend()

    @property
    def is_idle(self) -> bool:
        return all(connection.is_idle() for connection in self._pool.connections)


class _Backend(httpcore.AsyncNetworkBackend):
    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Any = None,
    ) -> _Stream:
        connect = partial(httpcore.AnyIOBackend().connect_tcp, port=port, timeout=timeout)
        if _is_address(host):
            return _TlsCapable(await connect(host))
        try:
            addresses = await asyncio.wait_for(_look_up(host, port), timeout)
        except asyncio.TimeoutError:
            raise httpcore.ConnectTimeout("timed out") from None
        except OSError as error:
            raise httpcore.ConnectError(str(error)) from None
        return _TlsCapable(await _connect_to_any(addresses, connect))


class _TlsCapable(_Stream):
    """A connection that reads the trusted certificates on this package's threads."""

    def __init__(self, stream: _Stream) -> None:
        self._stream = stream

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        return await self._stream.read(max_bytes, timeout)

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        await self._stream.write(buffer, timeout)

    async def aclose(self) -> None:
        await self._stream.aclose()

    def get_extra_info(self, info: str) -> Any:
        return self._stream.get_extra_info(info)

    async def start_tls(
        self, ssl_context: ssl.SSLContext, server_hostname: str | None = None, timeout: float | None = None
    ) -> _Stream:
        try:
            if isinstance(ssl_context, ReloadingContext):
                with local_work("reading its trusted certificates", is_unsent=True):
                    ssl_context = await connection_threads.run(ssl_context.current)
            # A tunnel through an HTTPS proxy starts TLS twice.
            return _TlsCapable(await self._stream.start_tls(ssl_context, server_hostname, timeout))
        except asyncio.CancelledError:
            await self.aclose()
            raise


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


async def _look_up(host: str, port: int) -> list[str]:
    """The addresses of a name. IPv6 and IPv4 take turns, because a network may drop all packets of either."""
    with local_work(f"looking up the name {host}", is_unsent=True):
        found = await connection_threads.run(lambda: socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    by_family: dict[int, list[str]] = {}
    for family, _, _, _, address in found:
        by_family.setdefault(family, []).append(str(address[0]))
    return [address for turn in zip_longest(*by_family.values()) for address in turn if address]


async def _connect_to_any(addresses: list[str], connect: Callable[[str], Awaitable[_Stream]]) -> _Stream:
    """Return the first connection that opens, or raise the last error."""
    untried = list(addresses)
    tries: set[asyncio.Future[_Stream]] = set()
    try:
        while True:
            if untried:
                tries.add(asyncio.ensure_future(connect(untried.pop(0))))
            head_start = _HEAD_START if untried else None
            ended, _ = await asyncio.wait(tries, timeout=head_start, return_when=asyncio.FIRST_COMPLETED)
            for each in ended:
                tries.remove(each)
                if each.exception() is None or not (tries or untried):
                    return each.result()
    finally:
        await _abandon(tries)


async def _abandon(tries: set[asyncio.Future[_Stream]]) -> None:
    for each in tries:
        each.cancel()
    for outcome in await asyncio.gather(*tries, return_exceptions=True):
        if isinstance(outcome, _Stream):
            await outcome.aclose()
