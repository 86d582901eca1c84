"""Keeps forks and calls of OpenSSL apart.

OpenSSL has global locks, and runs without the GIL. A child that is forked while another thread holds one of them hangs
at its first connection.
"""

import selectors
import ssl
import time
from collections.abc import Callable
from threading import get_ident
from typing import Any, TypeVar

from .clock import monotonic
from .process import at_fork
from .sockets import Selector

T = TypeVar("T")

# A call only computes, so it ends much sooner, unless a signal handler or a debugger has stopped its thread.
_MAX_FORK_DELAY = 5.0
_TICK = 0.001

# Threads. Each enters its own set before it looks at the other, so no lock is needed, and calls run in parallel.
_calling: set[int] = set()
# With the deadline of each fork. It also ends the wait of calls, whose threads may hold a lock that another hook needs.
_forking: dict[int, float] = {}


def between_forks(call: Callable[..., T], *args: Any, **options: Any) -> T:
    if (thread := get_ident()) in _calling:
        return call(*args, **options)
    try:
        _enter(thread)
        return call(*args, **options)
    finally:
        _calling.discard(thread)


class Socket(ssl.SSLSocket):
    """Waits for its peer outside OpenSSL, so that a long poll does not delay a fork."""

    def do_handshake(self, block: bool = False) -> None:
        between_forks(self._complete, super().do_handshake, block)

    def read(self, *args: Any, **options: Any) -> Any:
        return between_forks(self._complete, super().read, *args, **options)

    def send(self, *args: Any, **options: Any) -> Any:
        return between_forks(self._complete, super().send, *args, **options)

    def _complete(self, call: Callable[..., T], *args: Any, **options: Any) -> T:
        descriptor, timeout, start = self.fileno(), self.gettimeout(), monotonic()
        self.settimeout(0)
        try:
            while True:
                try:
                    return call(*args, **options)
                except ssl.SSLWantReadError:
                    event = selectors.EVENT_READ
                except ssl.SSLWantWriteError:
                    event = selectors.EVENT_WRITE
                _wait(descriptor, event, None if timeout is None else start + timeout - monotonic())
        finally:
            self.settimeout(timeout)


class Buffered(ssl.SSLObject):
    """A connection inside that to an HTTPS proxy. It never waits."""

    def do_handshake(self) -> None:
        between_forks(super().do_handshake)

    def read(self, *args: Any, **options: Any) -> Any:
        return between_forks(super().read, *args, **options)

    def write(self, data: Any) -> int:
        return between_forks(super().write, data)


class Context(ssl.SSLContext):
    sslsocket_class = Socket
    sslobject_class = Buffered

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return between_forks(super().wrap_socket, *args, **options)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return between_forks(super().wrap_bio, *args, **options)


def _enter(thread: int) -> None:
    _calling.add(thread)
    while _forking and thread not in _forking and monotonic() < max(_forking.copy().values(), default=0):
        _calling.discard(thread)
        time.sleep(_TICK)
        _calling.add(thread)


def _wait(descriptor: int, event: int, timeout: float | None) -> None:
    _calling.discard(get_ident())
    with Selector() as selector:
        selector.register(descriptor, event)
        if not selector.select(timeout):
            raise TimeoutError("timed out")
    _enter(get_ident())


def _begin_fork() -> None:
    deadline = _forking[get_ident()] = monotonic() + _MAX_FORK_DELAY
    while _calling.difference(_forking) and monotonic() < deadline:
        time.sleep(_TICK)


def _end_fork() -> None:
    _forking.pop(get_ident(), None)


def _reset_child() -> None:
    _calling.clear()
    _forking.clear()


at_fork(before=_begin_fork, after_in_parent=_end_fork, after_in_child=_reset_child)
