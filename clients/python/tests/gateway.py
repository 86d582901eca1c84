"""Loopback proxies, with which a test disturbs a response, or a transfer at a chosen byte."""

import socket
from collections import namedtuple
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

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


class Wire:
    """`on_sent` and `on_received` get each piece and its connection's count of earlier bytes. They return the bytes
    to pass on, or None to close the connection."""

    def __init__(self, target):
        self._target = ("127.0.0.1", urlsplit(target).port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        self.on_sent = self.on_received = lambda data, _: data
        self.interruptions = 0
        background(self._accept)

    def once_after(self, count, action=lambda: None, *, cut=True):
        def hook(data, earlier):
            if earlier < count or fired:
                return data
            fired.append(True)
            self.interruptions += 1
            action()
            return None if cut else data

        fired = []
        return hook

    def close(self):
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        while True:
            client = self._listener.accept()[0]
            background(lambda client=client: self._serve(client))

    def _serve(self, client):
        with client, socket.create_connection(self._target) as server:
            sending = background(lambda: self._pump(client, server, "on_sent"))
            self._pump(server, client, "on_received")
            sending.result()

    def _pump(self, source, target, hook):
        earlier = 0
        with suppress(OSError):
            while (data := source.recv(65536)) and (data := getattr(self, hook)(data, earlier)):
                target.sendall(data)
                earlier += len(data)
        for side in (source, target):
            with suppress(OSError):
                side.shutdown(socket.SHUT_RDWR)
