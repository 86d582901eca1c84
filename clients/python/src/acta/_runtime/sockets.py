"""What the client's sockets have in common."""

import os
import selectors
import socket
from contextlib import suppress
from weakref import WeakSet

from .process import at_fork

# Unlike the default selector, these have no descriptor of their own.
Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)

_open: WeakSet[socket.socket] = WeakSet()


def keep_from_forks(connection: socket.socket) -> socket.socket:
    _open.add(connection)
    return connection


def shut_down(connection: socket.socket) -> None:
    """Unlike `close`, this wakes the threads that wait for the socket, and ends the copies that forks have kept."""
    with suppress(OSError):
        # Not by the method of a TLS socket, after which another thread's write would go out unencrypted.
        socket.socket.shutdown(connection, socket.SHUT_RDWR)


def _drop_inherited() -> None:
    """Close the child's descriptors, which would hide the parent's disconnect from the server. This sends nothing."""
    for inherited in list(_open):
        with suppress(OSError):
            os.close(inherited.detach())
    _open.clear()


at_fork(after_in_child=_drop_inherited)
