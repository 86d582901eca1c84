"""The socket of a channel, which carries whole frames. The server's `private/channel.rs` describes them."""

import json
import selectors
import socket
import threading
import time
from contextlib import suppress
from json.encoder import encode_basestring_ascii as quoted
from urllib.parse import urlsplit

from .._model.request import ReadError, Response
from .._runtime.sockets import Selector, keep_from_forks, shut_down
from .launcher import Address

# Below the size from which each read would map and unmap its buffer.
_READ_BYTES = 64 << 10
_decode = json.JSONDecoder().raw_decode


class Answer(Response):
    __slots__ = ()

    def latest_time(self) -> float:
        """A private server has this machine's clock."""
        return time.time()


def call_frame(number: int, method: str, target: str, headers: dict[str, str], body: bytes) -> bytes:
    members = "".join([f",{quoted(name)}:{quoted(value)}" for name, value in headers.items()])
    line = f'[{number},"{method}",{quoted(target)},{{"content-type":"application/json"{members}}},{len(body)}]\n'
    return line.encode() + body


def cancel_frame(number: int) -> bytes:
    return b"[%d]\n" % number


class Frames:
    """Any thread may write, and never waits for that. One thread connects and reads."""

    def __init__(self) -> None:
        # The frames of which no byte has been written. Whoever removes one decides whether it is sent.
        self.queued: dict[int, bytes] = {}
        # The thread that is inside `flush`.
        self.writer: int | None = None
        # Whether a thread of its own is waiting for room in the socket.
        self.is_full = False
        # The right to write. The reader has it until the channel is open.
        self._turn = threading.Lock()
        self._turn.acquire()
        self._received = bytearray()
        self._socket = keep_from_forks(socket.socket())
        self._selector = Selector()

    def __del__(self) -> None:
        """Not sooner, because a thread that is about to use the descriptor could meet another file under its number."""
        with suppress(AttributeError, OSError):  # The process had no room for it, or has closed all its files.
            self._socket.close()

    def connect(self, address: Address, timeout: float) -> None:
        server = urlsplit(address.url)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(timeout)
        self._socket.connect((server.hostname, server.port))
        self._socket.sendall(
            f"GET /private/channel HTTP/1.1\r\nHost: {server.netloc}\r\nAuthorization: Bearer {address.token}\r\n"
            "Connection: upgrade\r\nUpgrade: acta-channel\r\n\r\n".encode()
        )
        self._socket.setblocking(False)
        self._selector.register(self._socket, selectors.EVENT_READ)

    def receive(self, timeout: float) -> bool:
        """Return whether any bytes have come."""
        if not self._selector.select(timeout):
            return False
        if not (data := self._socket.recv(_READ_BYTES)):
            raise ReadError("the channel has closed")
        self._received += data
        return True

    def take_status(self) -> bytes | None:
        """The status of the answer to `connect`, once all of its head has come."""
        head, end, _ = self._received.partition(b"\r\n\r\n")
        if not end:
            return None
        self._received.clear()  # Only a refusal has more, because no call has been sent.
        return bytes(head[9:12])

    def begin_writing(self) -> None:
        self._turn.release()
        self.flush()

    def take_answers(self) -> list[tuple[int, Answer]]:
        received, start, answers = self._received, 0, []
        while (body := received.find(b"\n", start) + 1) > 0:
            (number, status, headers, length), _ = _decode(received[start:body].decode())
            if body + length > len(received):
                break
            start = body + length
            answers.append((number, Answer(status, headers, bytes(received[body:start]))))
        del received[:start]
        return answers

    def flush(self) -> None:
        """Write the queued frames together. A thread that finds another writing leaves its frame to that one."""
        queued = self.queued
        while queued and self._turn.acquire(False):
            try:
                self.writer = threading.get_ident()
                data = b"".join([queued.pop(key, b"") for key in list(queued)])
                try:
                    sent = self._socket.send(data)
                except BlockingIOError:
                    sent = 0
                self.writer = None
                if sent < len(data):
                    self.is_full, rest = True, memoryview(data)[sent:]
                    return threading.Thread(target=self._finish, args=[rest], name="acta-writer", daemon=True).start()
            except BaseException as error:
                # After Ctrl+C it is unknown how much was written. The turn stays taken, so that no frame follows.
                self.end()
                # Any other error is a signal handler's.
                if (isinstance(error, OSError) and error.errno) or (isinstance(error, RuntimeError) and self.is_full):
                    return None
                raise
            self._turn.release()

    def end(self) -> None:
        """The reader notices it."""
        shut_down(self._socket)

    def _finish(self, rest: memoryview) -> None:
        try:
            with Selector() as selector:
                selector.register(self._socket, selectors.EVENT_WRITE)
                while rest:
                    selector.select()
                    with suppress(BlockingIOError):
                        rest = rest[self._socket.send(rest) :]
        except (OSError, ValueError):
            return self.end()
        self.is_full = False
        self.begin_writing()
