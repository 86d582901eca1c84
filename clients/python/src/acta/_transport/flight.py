"""Adds to urllib3's connections what a try needs: one deadline, a way to end it, and whether any of it was sent."""

import http.client
import io
import socket
import ssl
import threading
from contextvars import ContextVar
from typing import Any

from urllib3.connection import HTTPConnection, HTTPSConnection

from .._model.request import Exchange, ReadError, ReadTimeout, UntrustedServer
from .._runtime.clock import monotonic
from .._runtime.sockets import keep_from_forks, shut_down
from .trust import Trust

# An idle connection expires before a request gives up on a silent one, so its repeat does not get another of them.
_KEEP_ALIVE = 5.0
# A socket's timeout applies to a whole write, and a slow link may need longer for a large one.
_PIECE_BYTES = 64 << 10


class Flight:
    """One try over HTTP. Another thread may abandon it."""

    def __init__(self, exchange: Exchange, trust: Trust | None) -> None:
        self.exchange = exchange
        self.trust = trust
        self.has_sent = False
        # What this process is doing for it, while the server has nothing to do.
        self.local_work: str | None = None
        self.connection: Watched | None = None
        self._is_abandoned = False

    def time_left(self) -> float:
        """For the next read or write. A timeout for each alone would never end a server that sends slowly."""
        left = self.exchange.deadline - monotonic()
        if left <= 0 or self._is_abandoned:
            raise ReadTimeout("timed out")
        return min(left, self.exchange.patience)

    def abandon(self) -> None:
        """After this, it sends nothing more."""
        self._is_abandoned = True
        if self.connection:
            self.connection.interrupt(self)


current_flight: ContextVar[Flight] = ContextVar("acta.flight")


class _Reader(io.RawIOBase):
    def __init__(self, raw: Any, connection: socket.socket) -> None:
        self._raw, self._socket, self._flight = raw, connection, current_flight.get()
        self.has_ended = False

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> Any:
        _limit(self._socket, self._flight)
        count = self._raw.readinto(buffer)
        self.has_ended = count == 0
        return count

    def close(self) -> None:
        self._raw.close()
        super().close()


class _Response(http.client.HTTPResponse):
    def __init__(self, connection: socket.socket, *arguments: Any, **options: Any) -> None:
        super().__init__(connection, *arguments, **options)
        self._reader = _Reader(self.fp.detach(), connection)
        self.fp = io.BufferedReader(self._reader)

    def begin(self) -> None:
        """The base class takes half a head for a whole one, and a gateway's `103 Early Hints` for the answer."""
        super().begin()
        while 100 <= self.status < 200:
            self.headers = None  # type: ignore[assignment]
            super().begin()
        if self._reader.has_ended:
            raise ReadError("the server has closed the connection in the middle of its response")


class Watched(HTTPConnection):
    """Mixed into each of urllib3's kinds of connection."""

    response_class = _Response

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        # Keeps a late `interrupt` from reaching the connection's next request.
        self._handover = threading.RLock()
        self._flight: Flight | None = None
        self._used_at = 0.0

    @property
    def is_connected(self) -> bool:
        """The pool asks this before it lends the connection again."""
        with self._handover:
            self._flight = None
        return not self.has_expired and super().is_connected

    @property
    def has_expired(self) -> bool:
        return monotonic() - self._used_at >= _KEEP_ALIVE

    def interrupt(self, flight: Flight) -> None:
        with self._handover:
            if self._flight is flight and (connection := self.sock):
                shut_down(_outermost(connection))

    def connect(self) -> None:
        flight = current_flight.get()
        if isinstance(self, HTTPSConnection) and flight.trust:
            flight.local_work = "reading its trusted certificates"
            self.ssl_context = context = flight.trust.current()
            # urllib3 would otherwise overrule the context.
            self.cert_reqs, self.assert_hostname = context.verify_mode, None if context.check_hostname else False
        flight.local_work = f"looking up the name {self.host}, or connecting"
        try:
            super().connect()
        except ssl.SSLCertVerificationError as error:
            raise UntrustedServer(str(error)) from None
        flight.local_work = None
        keep_from_forks(_outermost(self.sock))
        self.is_verified = True  # With `verify=False`, urllib3 would warn at each request.

    def request(self, *arguments: Any, **options: Any) -> None:
        if self.is_closed:
            self.connect()
        self._flight = flight = current_flight.get()
        flight.time_left()
        # Before the first write checks the flight again, so that `abandon` either prevents that write or sees this.
        flight.connection, flight.has_sent = self, True
        self.timeout = flight.time_left()
        super().request(*arguments, **options)

    def send(self, data: Any) -> None:
        flight = current_flight.get()
        try:
            for start in range(0, len(data), _PIECE_BYTES):
                _limit(self.sock, flight)
                super().send(data[start : start + _PIECE_BYTES])
        except TimeoutError:
            raise ReadTimeout("timed out") from None
        except ssl.SSLEOFError:  # The server may have refused the request early. After this error, urllib3 reads why.
            raise BrokenPipeError from None

    def getresponse(self) -> Any:
        response = super().getresponse()
        self._used_at = monotonic()
        return response


def _limit(connection: socket.socket, flight: Flight) -> None:
    if (left := flight.time_left()) != connection.gettimeout():
        connection.settimeout(left)


def _outermost(connection: Any) -> socket.socket:
    """A tunnel through an HTTPS proxy is no socket itself."""
    found: socket.socket = getattr(connection, "socket", connection)
    return found
