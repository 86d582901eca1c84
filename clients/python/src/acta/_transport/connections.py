"""A connection pool for each process, and one for each of its event loops."""

import asyncio

# The first connection would import this, and a fork at that moment would leave the child with a held import lock.
import encodings.idna  # noqa: F401
import os
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, nullcontext, suppress
from typing import Any
from weakref import WeakSet

import httpx

from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .._runtime.process import PerProcess, at_fork
from .async_transport import AsyncTransport
from .delays import Delays, LoopWatch, local_work
from .endpoint import Endpoint
from .launcher import Address
from .ledger_ids import LedgerIds
from .private import PRIVATE_URL, PrivateServer
from .stack import StackTransport
from .transfers import exchange, exchange_async
from .trust import Verify, create_context

# No connection limit: a heartbeat must never wait behind other requests.
# Idle connections expire before a request gives up on a silent one, so its repeat does not get another of them.
_LIMITS = httpx.Limits(max_connections=None, keepalive_expiry=5.0)
# A burst of coroutines waits its turn rather than using up the process's file descriptors.
# Requests that the server holds back would keep the others waiting, so they have a limit of their own.
_ASYNC_REQUESTS = 20
# A request that takes this many seconds, as when it waits for a lock, passes its turn on. Only so many may do that.
_SLOW_REQUEST = 0.5
_MAX_SLOW_REQUESTS = 100

_sockets: WeakSet[socket.socket] = WeakSet()
_request = threading.local()


class Connections:
    def __init__(self, endpoint: Endpoint, verify: Verify) -> None:
        self._endpoint = endpoint
        # Without TLS the environment's certificates are not needed, and may be missing.
        context = create_context(endpoint.url.startswith("https:") if verify is True else verify)
        proxy = endpoint.proxy(lambda: create_context(True))

        def create(kind: Callable[..., Any], transport: Callable[..., Any]) -> Any:
            # A client that is given a transport does not read the proxy variables itself.
            client = kind(transport=transport(verify=context, proxy=proxy, limits=_LIMITS), headers=endpoint.headers())
            _skip_answers_without_cookies(client.cookies)
            return client

        self._create = create
        self._clients: PerProcess[httpx.Client] = PerProcess(lambda: create(httpx.Client, StackTransport))
        self._of_loops: PerProcess[dict[asyncio.AbstractEventLoop, _LoopPool]] = PerProcess(dict)
        self._clients.get()  # Report invalid settings now.

    def request(self, deadline: float, ledger_ids: LedgerIds, **options: Any) -> httpx.Response:
        _request.deadline = deadline
        try:
            private = self._private_for(options)
            address = private.address(min(options["timeout"].read, deadline - monotonic())) if private else None
            place = private.place if private else self._endpoint.url
            options = self._addressed(address, ledger_ids.headers(place), options, trace=_watch_stream)
            return ledger_ids.note(place, exchange(self._clients.get(), **options))
        except BaseException as error:
            raise _without_frames(error) from None

    async def request_async(
        self, deadline: float, is_held: bool, ledger_ids: LedgerIds, **options: Any
    ) -> httpx.Response:
        async def send() -> httpx.Response:
            async with nullcontext() if is_held else pool.turn():
                private = self._private_for(options)
                address = await private.address_async(options["timeout"].read) if private else None
                place = private.place if private else self._endpoint.url
                addressed = self._addressed(address, ledger_ids.headers(place), options)
                return ledger_ids.note(place, await exchange_async(pool.client, **addressed))

        pool = self._pool_of_loop()
        with Delays(pool.watch) as delays:
            try:
                return await asyncio.wait_for(send(), None if deadline == FOREVER else deadline - monotonic())
            except asyncio.TimeoutError:
                raise delays.explain(httpx.ReadTimeout("timed out")) from None
            except httpx.TimeoutException as error:
                raise _without_frames(delays.explain(error)) from None
            except BaseException as error:
                raise _without_frames(error) from None

    def close(self) -> None:
        self._clients.get().close()

    async def close_async(self) -> None:
        if pool := self._of_loops.get().pop(asyncio.get_running_loop(), None):
            await pool.client.aclose()

    def _private_for(self, options: dict[str, Any]) -> PrivateServer | None:
        """The test kit may have sent the request elsewhere."""
        return self._endpoint.private if options["url"].startswith(PRIVATE_URL) else None

    def _addressed(
        self, private: Address | None, headers: Mapping[str, str], options: dict[str, Any], **extensions: Any
    ) -> dict[str, Any]:
        """Add the address and the secret of a private server, or of this user's own server."""
        endpoint, url, headers = self._endpoint, options["url"], {**options["headers"], **headers}
        if address := private or (endpoint.local and endpoint.local.address()):
            url = address.url + url.removeprefix(endpoint.url)
            headers = httpx.Headers({**headers, "Authorization": f"Bearer {address.token}"})
            if url.startswith("https:"):  # The certificate is for the URL's host, and not for its IP.
                extensions["sni_hostname"] = httpx.URL(endpoint.url).host
        return {**options, "url": url, "headers": headers, "extensions": extensions}

    def _pool_of_loop(self) -> "_LoopPool":
        """A connection works only on the loop that opened it."""
        pools, loop = self._of_loops.get(), asyncio.get_running_loop()
        if loop not in pools:
            for other in list(pools):
                if other.is_closed():
                    pools.pop(other, None)
            pools[loop] = _LoopPool(self._create(httpx.AsyncClient, AsyncTransport))
        return pools[loop]


class UntrustedServer(httpx.ConnectError):
    """The server's certificate has failed verification."""


class _LoopPool:
    def __init__(self, client: httpx.AsyncClient) -> None:
        self.client = client
        self.watch = LoopWatch()
        self._turns = asyncio.Semaphore(_ASYNC_REQUESTS)
        self._slow_requests: set[object] = set()

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        with local_work("waiting for its other requests to end", is_unsent=True):
            await self._turns.acquire()
        request = object()
        timer = asyncio.get_running_loop().call_later(_SLOW_REQUEST, self._pass_turn, request)
        try:
            yield
        finally:
            timer.cancel()
            if request in self._slow_requests:
                self._slow_requests.remove(request)
            else:
                self._turns.release()

    def _pass_turn(self, request: object) -> None:
        if len(self._slow_requests) < _MAX_SLOW_REQUESTS:
            self._slow_requests.add(request)
            self._turns.release()


def _skip_answers_without_cookies(cookies: httpx.Cookies) -> None:
    """Only a gateway sets cookies, and the jar is slow to find that an answer has none."""
    extract = cookies.extract_cookies
    # A subclass would not do, because httpx copies a client's cookies into its own class.
    vars(cookies)["extract_cookies"] = lambda answer: extract(answer) if "set-cookie" in answer.headers else None


def _without_frames(error: BaseException) -> BaseException:
    """Strip the traceback: the HTTP library's variables hold the token, and error reporters print variables."""
    is_untrusted = _is_untrusted(error)
    error.__context__ = error.__cause__ = error.__traceback__ = None
    return UntrustedServer(str(error)) if is_untrusted else error


def _is_untrusted(error: BaseException) -> bool:
    """Whether the server's certificate failed verification.

    httpcore keeps the socket's error as an argument. `__context__` may instead lead to an unrelated error that the
    caller is handling.
    """
    if not isinstance(error, httpx.TransportError) or error.__cause__ is None:
        return False
    return any(isinstance(argument, ssl.SSLCertVerificationError) for argument in error.__cause__.args)


def _watch_stream(event: str, info: dict[str, Any]) -> None:
    if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
        stream = info["return_value"]
        _sockets.add(stream.get_extra_info("socket"))
        stream.read, stream.write = _within_deadline(stream.read), _within_deadline(stream.write)


def _within_deadline(transfer: Callable[..., Any]) -> Callable[..., Any]:
    """The timeouts of httpx apply to each read, so a server that sends slowly would never reach them."""

    def bounded(data: Any, timeout: float) -> Any:
        if (left := _request.deadline - monotonic()) <= 0:
            raise httpx.ReadTimeout("timed out")
        return transfer(data, min(timeout, left))

    return bounded


def _drop_inherited_sockets() -> None:
    """Close the child's descriptors, which would hide the parent's disconnect from the server. This sends nothing."""
    for inherited in list(_sockets):
        with suppress(OSError):
            os.close(inherited.detach())
    _sockets.clear()


at_fork(after_in_child=_drop_inherited_sockets)
