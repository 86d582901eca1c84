"""A loopback proxy that keeps headers, and lets a test delay or drop each response."""

from collections import namedtuple
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

from support import TIMEOUT, background

Exchange = namedtuple("Exchange", "operation key response")


class Gateway(ThreadingHTTPServer):
    """Calls `drops(exchange)` once the server has answered. If that is true, the client gets no response."""

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.upstream = httpx.Client(base_url=target, timeout=TIMEOUT)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.exchanges, self.drops = [], lambda _: False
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

    def close(self):
        self.shutdown()
        self.server_close()
        self.upstream.close()


class Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        response = self.server.upstream.request(self.command, self.path, content=body, headers=dict(self.headers))
        exchange = Exchange(self.path.rpartition("/")[2], self.headers.get("idempotency-key"), response)
        self.server.exchanges.append(exchange)
        if self.server.drops(exchange):
            return
        with suppress(ConnectionError):
            self.send_response_only(response.status_code)
            for name, value in response.headers.multi_items():
                if name not in ("connection", "content-encoding", "content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.content)

    do_GET = do_POST
