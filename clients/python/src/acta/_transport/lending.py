"""Lets a worker's isolated children use its private server. Each would otherwise need a process and a connection."""

import multiprocessing
import threading
from contextlib import suppress
from multiprocessing.connection import Connection

from .._model.request import ConnectError, TransportError
from .launcher import Address
from .private import PrivateServer


def lend(server: PrivateServer) -> Connection:
    """In the parent. It answers the child that gets the returned pipe, until that is closed in both processes."""

    def answer() -> None:
        with ours, suppress(EOFError, OSError):
            while True:
                timeout = ours.recv()
                try:
                    ours.send(server.address(timeout))
                except TransportError as error:
                    ours.send(str(error))

    ours, theirs = multiprocessing.Pipe()
    threading.Thread(target=answer, name="acta-lender", daemon=True).start()
    return theirs


def borrow(server: PrivateServer, pipe: Connection) -> None:
    """In the child. It asks before each connection, because only the parent knows whether the server still runs."""

    def ask(timeout: float) -> Address:
        try:
            with turn:
                pipe.send(timeout)
                answer: Address | str = pipe.recv()
        except (EOFError, OSError):
            answer = "the worker's process has ended"
        if isinstance(answer, str):
            raise ConnectError(answer)
        return answer

    turn = threading.Lock()
    server.borrow(ask)
