"""Turns the first termination signal into a request to stop."""

import signal
import threading
import time
from contextlib import suppress
from typing import Any

from typing_extensions import Self

from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .._runtime.process import at_fork
from .signals import STOP_SIGNALS, has_arrived, known_arrivals

# How much later than its child this process may get a signal that was sent to both.
_SIGNAL_SPREAD = 2.0


class Shutdown:
    """Handles signals inside `with`, on the main thread, unless the application has its own handlers.

    A signal reaches the outermost block and every worker. An inner loop is part of the outer one's current item.
    """

    def __init__(self) -> None:
        # Not an Event: a signal handler must not take a lock that the interrupted code may hold.
        self.requested = False
        # When a worker that is stopping must return.
        self.deadline = FOREVER

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread() and self not in _blocks:
            _blocks.append(self)
            for number in STOP_SIGNALS:
                if (handler := signal.getsignal(number)) in (signal.SIG_DFL, signal.default_int_handler):
                    _previous[number] = handler
                    signal.signal(number, _handle)
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(ValueError):
            _blocks.remove(self)
        if not _blocks:
            _restore_handlers()

    def request(self) -> None:
        """Called at a signal."""
        self.requested = True

    def follows_child(self) -> bool:
        """After a signal has ended a child: wait to see whether this process stops too, as under systemd."""
        deadline = monotonic() + _SIGNAL_SPREAD
        while not self.requested and monotonic() < deadline:
            time.sleep(0.01)
        return self.requested

    def add_worker(self) -> None:
        """Have a signal reach this worker on any thread, even one that came just before it started."""
        _workers.add(self)
        if _received:
            self.requested = True

    def remove_worker(self) -> None:
        _workers.discard(self)


_blocks: list[Shutdown] = []
_workers: set[Shutdown] = set()
_previous: dict[int, Any] = {}
_received = False
_forking = threading.local()


def was_signalled() -> bool:
    return _received or has_arrived()


def is_about_to_stop() -> bool:
    """Whether a signal has arrived that stops every worker as soon as the main thread runs."""
    return any(signal.getsignal(number) is _handle for number in known_arrivals())


def join_until(deadline: float, threads: list[threading.Thread]) -> bool:
    """Return whether all have ended. It waits in short steps, because Ctrl+C does not interrupt a join on Windows."""
    for thread in threads:
        while thread.is_alive() and monotonic() < deadline:
            thread.join(0.05)
    return not any(thread.is_alive() for thread in threads)


def _handle(*_: object) -> None:
    global _received
    _received = True
    reached = [*_blocks[:1], *_workers.copy()]
    if all(shutdown.requested for shutdown in reached):
        raise KeyboardInterrupt
    for shutdown in reached:
        shutdown.request()


def _restore_handlers() -> None:
    global _received
    if threading.current_thread() is threading.main_thread():
        while _previous:
            number, handler = _previous.popitem()
            if signal.getsignal(number) is _handle:
                signal.signal(number, handler)
    _received = False


def _block_signals() -> None:
    """Python discards a signal that reaches an inherited handler before the child's fork hooks have run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if _previous else None


def _unblock_signals() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_child() -> None:
    try:
        _blocks.clear()
        _workers.clear()
        _restore_handlers()
    finally:
        _unblock_signals()


at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_child)
