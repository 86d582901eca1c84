"""Makes HTTP requests through urllib3. Each process has its own pool."""

import encodings.idna  # noqa: F401  # A fork during the first connection's import would leave the child a held lock.
import urllib.request
from collections.abc import Generator
from contextlib import closing
from functools import cache
from http.cookiejar import CookieJar
from typing import Any

import urllib3
from urllib3.exceptions import HTTPError, ReadTimeoutError

from .._model.request import ConnectError, Download, ReadError, ReadTimeout, Response, TransportError, Upload
from .._runtime.clock import monotonic
from .._runtime.process import PerProcess
from .._version import __version__
from .endpoint import Endpoint
from .flight import Flight, Watched, current_flight
from .launcher import Address
from .private import PrivateServer
from .proxies import manager_for
from .trust import Trust, Verify

_CONNECT_TIMEOUT = 5.0
# It does not limit the open connections: a heartbeat must never wait behind other requests.
_MAX_IDLE_CONNECTIONS = 500
_SWEEP_INTERVAL = 1.0
_LOCK_WAIT = 0.1
_CHUNK_BYTES = 64 << 10
_HEADERS = {"User-Agent": f"acta-python/{__version__}", "Content-Type": "application/json", "Accept-Encoding": "gzip"}


class _FileError(Exception):
    """Carries an upload's own error through urllib3, which would take it for the connection's."""


class Pools:
    def __init__(self, endpoint: Endpoint, verify: Verify) -> None:
        self._endpoint = endpoint
        # Without TLS the environment's certificates are not needed, and may be missing.
        self.trust = Trust(verify) if endpoint.url.startswith("https:") or verify is not True else None
        self._proxy_trust = Trust(True) if endpoint.proxy and endpoint.proxy.scheme == "https" else None
        # With the secret that its connections have carried.
        self._manager: PerProcess[tuple[Address | None, urllib3.PoolManager] | None] = PerProcess(lambda: None)
        # Those of a gateway, which may route by them.
        self._cookies = PerProcess(CookieJar)
        self._swept_at = monotonic()

    def request(self, flight: Flight, headers: dict[str, str], private: PrivateServer | None) -> Response:
        local = self._endpoint.local
        # A signal handler may have interrupted this thread while it holds the lock of the pool.
        is_nested = current_flight.get(None) is not None
        token = current_flight.set(flight)
        try:
            while True:
                address = private.address(flight.time_left()) if private else local.address() if local else None
                response = self._exchange(self._new_manager() if is_nested else self._get(address), address, headers)
                # This user's own server may have started or ended meanwhile.
                if not (local and response.status_code == 401 and local.address() != address):
                    return response
        except BaseException as error:
            raise _explained(error, flight) from None
        finally:
            current_flight.reset(token)

    def close(self) -> None:
        if current := self._manager.get():
            self._manager.set(None)
            _close_idle(current[1], only_expired=False)
            current[1].clear()

    def _get(self, address: Address | None) -> urllib3.PoolManager:
        """A connection from before a server's secret may lead to another user's listener."""
        current = self._manager.get()
        if not current or current[0] != address:
            self.close()
            self._manager.set(current := (address, self._new_manager()))
        # The pool lends its newest connection, so it would keep the others of a burst for ever.
        if monotonic() - self._swept_at >= _SWEEP_INTERVAL:
            self._swept_at = monotonic()
            _close_idle(current[1], only_expired=True)
        return current[1]

    def _new_manager(self) -> urllib3.PoolManager:
        options: dict[str, Any] = {"maxsize": _MAX_IDLE_CONNECTIONS}
        if self._endpoint.local and not self._endpoint.proxy:  # The certificate is for the URL's host, not for its IP.
            options["server_hostname"] = self._endpoint.local.hostname
        manager = manager_for(self._endpoint.proxy, self._proxy_trust, **options)
        kinds = manager.pool_classes_by_scheme.items()
        manager.pool_classes_by_scheme = {scheme: _watching(kind) for scheme, kind in kinds}
        return manager

    def _exchange(self, manager: urllib3.PoolManager, address: Address | None, headers: dict[str, str]) -> Response:
        flight, endpoint, cookies = current_flight.get(), self._endpoint, self._cookies.get()
        exchange, headers = flight.exchange, {**_HEADERS, **headers}
        url = address.url + exchange.url.removeprefix(endpoint.url) if address else exchange.url
        if authorization := f"Bearer {address.token}" if address else endpoint.authorization:
            headers["Authorization"] = authorization
        if cookies:
            cookies.add_cookie_header(request := urllib.request.Request(url))
            headers.update(request.header_items())
        left = flight.time_left()
        with closing(_chunks(exchange.source, flight)) as chunks:
            answer = manager.urlopen(
                exchange.method,
                url,
                body=chunks if exchange.source else exchange.content,
                headers=headers,
                timeout=urllib3.Timeout(connect=min(_CONNECT_TIMEOUT, left), read=left),
                retries=False,
                redirect=False,
                preload_content=False,
            )
        try:
            response = Response(answer.status, {name.lower(): value for name, value in answer.headers.items()}, b"")
            if "set-cookie" in response.headers:
                cookies.extract_cookies(answer, urllib.request.Request(url))  # type: ignore[arg-type]
            if exchange.sink and response.is_file:
                _save(answer, exchange.sink, flight)
            else:
                response.content = answer.read()
                if answer.length_remaining is None and not answer.chunked:
                    _require_whole(response)
            return response
        finally:
            answer.close()  # After a whole body, the connection is back in the pool already.
            answer.release_conn()


def _close_idle(manager: urllib3.PoolManager, *, only_expired: bool) -> None:
    """urllib3 leaves the connections of a pool that it drops to the garbage collector."""
    for pool in map(manager.pools.get, manager.pools.keys()):
        # A signal handler may have interrupted this thread while it holds the lock.
        if pool and (idle := pool.pool) and idle.mutex.acquire(timeout=_LOCK_WAIT):
            try:
                for connection in idle.queue:
                    if connection and (connection.has_expired or not only_expired):
                        connection.close()
            finally:
                idle.mutex.release()


@cache
def _watching(pool: Any) -> Any:
    connection = type(pool.ConnectionCls.__name__, (Watched, pool.ConnectionCls), {})
    return type(pool.__name__, (pool,), {"ConnectionCls": connection})


def _chunks(source: Upload | None, flight: Flight) -> Generator[bytes, None, None]:
    if not source:
        return
    work = flight.local_work = f"reading {source.name}"
    try:
        for chunk in source.chunks():
            flight.local_work = None
            yield chunk
            flight.local_work = work
    except Exception as error:
        raise _FileError(error) from None
    flight.local_work = None


def _save(answer: urllib3.BaseHTTPResponse, sink: Download, flight: Flight) -> None:
    sink.begin()
    while chunk := answer.read1(_CHUNK_BYTES):
        flight.time_left()  # An abandoned call's file is no longer this thread's.
        flight.local_work = "writing the file"
        sink.write(chunk)
        flight.local_work = None
    sink.end()


def _require_whole(response: Response) -> None:
    """For a body that ends with its connection, which may also have broken."""
    if "json" in response.headers.get("content-type", ""):
        try:
            response.json()
        except ValueError:
            raise ReadError("the response has ended early") from None


def _explained(error: BaseException, flight: Flight) -> BaseException:
    """Without the traceback: urllib3's variables hold the token, and error reporters print variables."""
    error.__context__ = error.__cause__ = error.__traceback__ = None
    if isinstance(error, _FileError):
        return _explained(error.args[0], flight)
    if isinstance(error, HTTPError | TransportError) and not flight.has_sent:
        return error if isinstance(error, ConnectError) else ConnectError(str(error))
    if isinstance(error, HTTPError):
        return ReadTimeout("timed out") if isinstance(error, ReadTimeoutError) else ReadError(str(error))
    return error
