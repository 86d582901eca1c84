"""A connection pool for each process, and one for each of its event loops."""

import asyncio

# The first connection would import this, and a fork at that moment would leave the child with a held import lock.
import encodings.idna  # noqa: F401
import ssl
import threading
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from typing import Any

import httpx

from .._model.exchange import ConnectError, Exchange, ReadError, ReadTimeout, Response, UntrustedServer
from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .._runtime.process import PerProcess
from .._runtime.sockets import keep_from_forks
from .._runtime.threads import connection_threads
from . import transfers
from .async_transport import AsyncTransport
from .delays import Delays, LoopWatch, local_work
from .endpoint import Endpoint
from .launcher import Address
from .private import PrivateServer
from .stack import StackTransport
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

_CONNECT_TIMEOUT = 5.0
_request = threading.local()


class Pools:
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

    def request(self, exchange: Exchange, headers: dict[str, str], private: PrivateServer | None) -> Response:
        _request.deadline = exchange.deadline
        try:
            while True:
                address = self._address(exchange, private)
                options = self._options(exchange, headers, address, trace=_watch_stream)
                response = transfers.exchange(self._clients.get(), **options)
                if not self._had_old_secret(exchange, address, response):
                    return _converted(response)
        except BaseException as error:
            raise _without_frames(error) from None

    async def request_async(
        self, exchange: Exchange, headers: dict[str, str], private: PrivateServer | None
    ) -> Response:
        async def send() -> Response:
            async with nullcontext() if exchange.is_held else pool.turn():
                while True:
                    find = partial(self._address, exchange, private)
                    address = await connection_threads.run(find) if private else find()
                    response = await transfers.exchange_async(pool.client, **self._options(exchange, headers, address))
                    if not self._had_old_secret(exchange, address, response):
                        return _converted(response)

        pool, deadline = self._pool_of_loop(), exchange.deadline
        with Delays(pool.watch) as delays:
            try:
                return await asyncio.wait_for(send(), None if deadline == FOREVER else deadline - monotonic())
            except asyncio.TimeoutError:
                raise delays.explain(ReadTimeout("timed out")) from None
            except httpx.TimeoutException as error:
                raise delays.explain(_without_frames(error)) from None  # type: ignore[arg-type]
            except BaseException as error:
                raise _without_frames(error) from None

    def close(self) -> None:
        self._clients.get().close()

    async def close_async(self) -> None:
        if pool := self._of_loops.get().pop(asyncio.get_running_loop(), None):
            await pool.client.aclose()

    def _address(self, exchange: Exchange, private: PrivateServer | None) -> Address | None:
        if private:
            return private.address(min(exchange.patience, exchange.deadline - monotonic()))
        return self._endpoint.local.address() if self._endpoint.local else None

    def _had_old_secret(self, exchange: Exchange, address: Address | None, response: httpx.Response) -> bool:
        local = self._endpoint.local
        if not (local and response.status_code == 401):
            return False
        return monotonic() < exchange.deadline and local.address() != address

    def _options(
        self, exchange: Exchange, headers: Mapping[str, str], address: Address | None, **extensions: Any
    ) -> dict[str, Any]:
        """With the address and the secret of a private server, or of this user's own server."""
        endpoint, url = self._endpoint, exchange.url
        if address:
            url = address.url + url.removeprefix(endpoint.url)
            headers = httpx.Headers({**headers, "Authorization": f"Bearer {address.token}"})
            if url.startswith("https:"):  # The certificate is for the URL's host, and not for its IP.
                extensions["sni_hostname"] = httpx.URL(endpoint.url).host
        connect = max(min(_CONNECT_TIMEOUT, exchange.deadline - monotonic()), 0.001)
        return {
            "method": exchange.method,
            "url": url,
            "content": exchange.content,
            "source": exchange.source,
            "sink": exchange.sink,
            "params": None,
            "headers": headers,
            "timeout": httpx.Timeout(exchange.patience, connect=connect),
            "extensions": extensions,
        }

    def _pool_of_loop(self) -> "_LoopPool":
        """A connection works only on the loop that opened it."""
        pools, loop = self._of_loops.get(), asyncio.get_running_loop()
        if loop not in pools:
            for other in list(pools):
                if other.is_closed():
                    pools.pop(other, None)
            pools[loop] = _LoopPool(self._create(httpx.AsyncClient, AsyncTransport))
        return pools[loop]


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
    if is_untrusted:
        return UntrustedServer(str(error))
    if isinstance(error, httpx.LocalProtocolError):
        return ValueError(f"invalid request: {error}")
    if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
        return ConnectError(str(error))
    if isinstance(error, httpx.TransportError):
        return (ReadTimeout if isinstance(error, httpx.ReadTimeout) else ReadError)(str(error))
    return error


def _converted(response: httpx.Response) -> Response:
    content = b"" if transfers.is_file(response) else response.content
    return Response(response.status_code, dict(response.headers), content)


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
        keep_from_forks(stream.get_extra_info("socket"))
        stream.read, stream.write = _within_deadline(stream.read), _within_deadline(stream.write)


def _within_deadline(transfer: Callable[..., Any]) -> Callable[..., Any]:
    """The timeouts of httpx apply to each read, so a server that sends slowly would never reach them."""

    def bounded(data: Any, timeout: float) -> Any:
        if (left := _request.deadline - monotonic()) <= 0:
            raise httpx.ReadTimeout("timed out")
        return transfer(data, min(timeout, left))

    return bounded
