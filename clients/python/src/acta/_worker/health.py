"""A worker's health probe."""

import asyncio
import re
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from typing_extensions import Self

from .._model.errors import ActaError
from .._runtime.clock import monotonic
from .._runtime.process import Owner
from .._runtime.sockets import keep_from_forks

# How long a loop may make no progress.
_STALL = 30.0
Address = tuple[str, int]
Check = Callable[[], str | None]
"""Returns a sentence that says why a worker is unhealthy, if it is."""

_ADDRESS = re.compile(r"(?:\[([0-9A-Fa-f.]*:[0-9A-Fa-f:.]*(?:%[\w.-]+)?)\]|([\w.-]+)):(\d{1,5})", re.ASCII)
_POLL_INTERVAL = 0.1
_CLIENT_TIMEOUT = 5.0


class Health:
    """Decides whether a running worker needs a restart. The state of the server has no part in that."""

    def __init__(self, concurrency: int, handlers_loop: Callable[[], asyncio.AbstractEventLoop | None]) -> None:
        self._concurrency = concurrency
        self._handlers_loop = handlers_loop
        # When the pool last called `watch`, until `end`.
        self._watched_at: float | None = monotonic()
        # When the handlers' loop was given the ping that it has not answered yet.
        self._pinged_at: float | None = None
        self._fault: str | None = None

    def watch(self, stuck_handlers: int, is_leaving: bool) -> None:
        """From the pool's watch loop. A graceful shutdown ends in time whatever the handlers do."""
        self._watched_at = monotonic()
        self._ping()
        if is_leaving:
            self._fault = None
        elif _is_stalled(self._pinged_at):
            self._fault = f"The handlers' event loop has made no progress for {_STALL:g} seconds."
        elif stuck_handlers >= self._concurrency:
            self._fault = f"Too many handlers are stuck: {stuck_handlers}, with a concurrency of {self._concurrency}."
        else:
            self._fault = None

    def end(self) -> None:
        """The watch loop is over. Signing off may still take a while."""
        self._watched_at = None

    def fault(self) -> str | None:
        """From any thread."""
        if _is_stalled(self._watched_at):
            return f"The worker's loop has made no progress for {_STALL:g} seconds."
        return self._fault

    def _ping(self) -> None:
        if self._pinged_at is None and (loop := self._handlers_loop()):
            self._pinged_at = monotonic()
            with suppress(RuntimeError):  # A closed loop makes no progress either.
                loop.call_soon_threadsafe(self._pong)

    def _pong(self) -> None:
        self._pinged_at = None


def _is_stalled(since: float | None) -> bool:
    return since is not None and monotonic() - since >= _STALL


def parse_address(text: str) -> Address:
    if not (isinstance(text, str) and (match := _ADDRESS.fullmatch(text)) and 1 <= int(match[3]) <= 65535):
        raise ValueError(f"health must be HOST:PORT, such as 0.0.0.0:8080 or [::]:8080, not {text!r}")
    return match[1] or match[2], int(match[3])


class Probe(ThreadingTCPServer):
    """Answers inside `with`. Not an `HTTPServer`, whose start waits for a reverse name lookup."""

    # On Windows, this option would allow binding to a port that is taken.
    allow_reuse_address = sys.platform != "win32"
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, address: Address) -> None:
        # One for each running worker.
        self.checks: list[Check] = []
        self._owner = Owner()
        host, port = address
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            super().__init__(socket.getaddrinfo(host, port, self.address_family)[0][4], _Answer)  # type: ignore[arg-type]
        except (OSError, UnicodeError) as error:
            raise ActaError(f"the health probe cannot listen on port {port} of {host}: {error}") from None
        # A forked child that outlived the worker would keep the port from its successor.
        keep_from_forks(self.socket)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=[_POLL_INTERVAL], name="acta-health", daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        if not self._owner.forked:
            self.shutdown()
        self.server_close()

    def fault(self) -> str | None:
        return next(filter(None, (check() for check in self.checks.copy())), None)


class _Answer(BaseHTTPRequestHandler):
    server: Probe
    timeout = _CLIENT_TIMEOUT

    def handle(self) -> None:
        with suppress(OSError):  # The client has gone.
            super().handle()

    def do_GET(self) -> None:
        fault = self.server.fault()
        body = f"{fault or 'ok'}\n".encode()
        self.send_response(503 if fault else 200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *_: object) -> None:
        pass
