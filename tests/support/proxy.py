"""A loopback proxy, with which a test disturbs a request, a response, or a transfer at a chosen byte."""

from collections import namedtuple
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BytesIO

import httpx

from .waiting import TIMEOUT, background

PIECE_BYTES = 65536

Exchange = namedtuple("Exchange", "operation key response")


class Proxy(ThreadingHTTPServer):
    """An operation is the last segment of a request's path, or its header `Test-Operation`. Faults apply in this order:

    - `blocked`: these operations get `blocked_status`, and do not reach the server.
    - `on_request(operation, key)` is called before the server sees the request.
    - `on_sent(piece, earlier_bytes)` returns the bytes of the request's body to pass on, or None to cut it.
    - `drop`: one response to each of these operations is lost.
    - `drops(exchange)` is called once the server has answered. If it returns true, the response is lost.
    - `on_received` is like `on_sent`, for the response's body.
    """

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.upstream = httpx.Client(base_url=target, timeout=TIMEOUT, trust_env=False, verify=False)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.blocked, self.drop = set(), set()
        self.blocked_status = 503
        self.on_request = self.drops = lambda *_: None
        self.on_sent = self.on_received = lambda piece, _: piece
        # The operations of all requests, and the exchanges that the server has answered.
        self.operations, self.exchanges = [], []
        self.interruptions = 0
        background(lambda: self.serve_forever(0.02))

    def seen(self, operation):
        return [exchange for exchange in self.exchanges if exchange.operation == operation]

    def on_first(self, operation, action=lambda: None, *, drop=False):
        def drops(exchange):
            if exchange.operation != operation or exchange is not self.seen(operation)[0]:
                return False
            action()
            return drop

        self.drops = drops

    def once_after(self, count, action=lambda: None):
        """A hook that calls `action` and cuts the transfer, the first time that a body exceeds `count` bytes."""

        def hook(piece, earlier):
            if earlier < count or fired:
                return piece
            fired.append(True)
            self.interruptions += 1
            action()
            return None

        fired = []
        return hook

    def close(self):
        self.shutdown()
        self.server_close()
        self.upstream.close()


class Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        # The client's connection closes without a complete response.
        with suppress(ConnectionError, httpx.TransportError):
            operation = self.headers.get("test-operation") or self.path.rpartition("/")[2]
            self.forward(self.server, operation, self.headers.get("idempotency-key"))

    do_GET = do_PUT = do_DELETE = do_POST

    def forward(self, proxy, operation, key):
        proxy.operations.append(operation)
        size = int(self.headers.get("content-length", 0))
        if operation in proxy.blocked:
            self.rfile.read(size)
            self.send_error(proxy.blocked_status)
            return
        proxy.on_request(operation, key)
        body = pieces(self.rfile, size, proxy.on_sent) if size else None
        response = proxy.upstream.request(self.command, self.path, content=body, headers=dict(self.headers))
        exchange = Exchange(operation, key, response)
        proxy.exchanges.append(exchange)
        if operation in proxy.drop:
            proxy.drop.remove(operation)
        elif not proxy.drops(exchange):
            self.answer(response)

    def answer(self, response):
        self.send_response_only(response.status_code)
        for name, value in response.headers.multi_items():
            if name not in ("connection", "content-encoding", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("content-length", str(len(response.content)))
        self.end_headers()
        self.wfile.writelines(pieces(BytesIO(response.content), len(response.content), self.server.on_received))


def pieces(source, size, hook):
    """A body's pieces, as `hook` passes them on."""
    for earlier in range(0, size, PIECE_BYTES):
        wanted = min(PIECE_BYTES, size - earlier)
        piece = source.read(wanted)
        if len(piece) < wanted or (piece := hook(piece, earlier)) is None:
            raise ConnectionAbortedError
        yield piece
