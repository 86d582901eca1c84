"""Keeps the connections of blocking calls. httpx's own pool examines all of them, under a lock, twice per request."""

import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, cast

import httpx


class StackTransport(httpx.BaseTransport):
    """Each request borrows a whole pool, which therefore has one connection. It gets the one that was used last."""

    def __init__(self, limits: httpx.Limits, **options: Any) -> None:
        self._limits = limits
        self._create = partial(httpx.HTTPTransport, limits=limits, **options)
        # With the credentials of each pool's connection.
        self._pools: dict[httpx.HTTPTransport, str | None] = {self._create(): None}
        # The pools that no request has, with the times of their return. A deque needs no lock.
        self._idle = deque((pool, time.monotonic()) for pool in self._pools)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        try:
            pool, _ = self._idle.pop()
        except IndexError:
            pool = self._create()
        try:
            # A connection from before a server's secret may lead to another user's listener.
            if self._pools.get(pool) != (credentials := request.headers.get("authorization")):
                pool.close()
            self._pools[pool] = credentials
            response = pool.handle_request(request)
        except BaseException:
            self._take_back(pool)
            raise
        response.stream = _Body(cast(httpx.SyncByteStream, response.stream), partial(self._take_back, pool))
        return response

    def close(self) -> None:
        for pool in list(self._pools):
            pool.close()

    def _take_back(self, pool: httpx.HTTPTransport) -> None:
        """Also closes the pools that a burst of requests has left behind."""
        now, expiry = time.monotonic(), self._limits.keepalive_expiry or 0
        with suppress(IndexError):
            while now - self._idle[0][1] > expiry:
                unused, _ = self._idle.popleft()
                self._pools.pop(unused, None)
                unused.close()
        self._idle.append((pool, now))


class _Body(httpx.SyncByteStream):
    def __init__(self, stream: httpx.SyncByteStream, on_close: Callable[[], None]) -> None:
        self._stream, self._on_close = stream, on_close

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._stream)

    def close(self) -> None:
        """httpx calls it once."""
        try:
            self._stream.close()
        finally:
            self._on_close()
