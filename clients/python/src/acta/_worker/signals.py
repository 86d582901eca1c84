"""Lets any thread see at once that a stop signal has arrived. Python calls its handler later, on the main thread."""

import signal
import socket
import threading
from contextlib import suppress

from .._runtime.process import at_fork

STOP_SIGNALS = [getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGBREAK") if hasattr(signal, name)]


class _Wakeups:
    """The socket to which the interpreter writes the number of each signal as it arrives."""

    def __init__(self) -> None:
        self.reader, self.writer = socket.socketpair()
        self.reader.setblocking(False)
        self.writer.setblocking(False)
        self.lock = threading.Lock()
        self.stop_signals: frozenset[int] = frozenset()
        self.users = 0

    def close(self) -> None:
        if (current := signal.set_wakeup_fd(-1)) not in (-1, self.writer.fileno()):
            signal.set_wakeup_fd(current, warn_on_full_buffer=False)
        self.reader.close()
        self.writer.close()


_wakeups: _Wakeups | None = None


class SignalWatch:
    """Watches inside `with`, on the main thread, unless an event loop already has the interpreter's socket."""

    def __enter__(self) -> None:
        global _wakeups
        self._wakeups = None
        if threading.current_thread() is threading.main_thread():
            self._wakeups = _wakeups = _wakeups or _open()
        if self._wakeups:
            self._wakeups.users += 1

    def __exit__(self, *_: object) -> None:
        if self._wakeups and self._wakeups is _wakeups:
            self._wakeups.users -= 1
            if not self._wakeups.users:
                _close()


def has_arrived() -> bool:
    """Whether a stop signal has arrived during the watch."""
    if not (wakeups := _wakeups):
        return False
    if hasattr(signal, "pthread_sigmask"):
        # Unblocking makes this thread take a signal that is still waiting for another one to be scheduled.
        signal.pthread_sigmask(signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS))
    read_arrivals()
    return bool(wakeups.stop_signals)


def known_arrivals() -> frozenset[int]:
    """The stop signals that some thread has seen arrive. It makes no system call."""
    return wakeups.stop_signals if (wakeups := _wakeups) else frozenset()


def read_arrivals() -> None:
    """Call it often, so that other signals do not fill the socket."""
    if wakeups := _wakeups:
        with wakeups.lock, suppress(OSError):
            wakeups.stop_signals |= set(wakeups.reader.recv(4096)).intersection(STOP_SIGNALS)


def is_from_stop_signal(status: int) -> bool:
    return any(status in (-number, 128 + number) for number in STOP_SIGNALS)


def _open() -> _Wakeups | None:
    wakeups = _Wakeups()
    if (previous := signal.set_wakeup_fd(wakeups.writer.fileno(), warn_on_full_buffer=False)) == -1:
        return wakeups
    signal.set_wakeup_fd(previous, warn_on_full_buffer=False)
    wakeups.close()
    return None


def _close() -> None:
    global _wakeups
    wakeups, _wakeups = _wakeups, None
    if wakeups:
        wakeups.close()


# A child's signals are not its parent's.
at_fork(after_in_child=_close)
