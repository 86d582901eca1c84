"""The HTTP server of a health probe."""

import re
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from weakref import WeakSet

from typing_extensions import Self

from ..._model.errors import ActaError
from ..._runtime.process import Owner, at_fork

Address = tuple[str, int]
Check = Callable[[], str | None]
"""Returns a sentence that says why a worker is unhealthy, if it is."""

_ADDRESS = re.compile(r"(?:\[([0-9A-Fa-f.]*:[0-9A-Fa-f:.]*(?:%[\w.-]+)?)\]|([\w.-]+)):(\d{1,5})", re.ASCII)
_POLL_INTERVAL = 0.1
_CLIENT_TIMEOUT = 5.0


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
        _probes.add(self)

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


_probes: WeakSet[Probe] = WeakSet()


def _close_inherited() -> None:
    """A forked child that outlived the worker would keep the port from its successor."""
    for probe in _probes:
        probe.socket.close()


at_fork(after_in_child=_close_inherited)
