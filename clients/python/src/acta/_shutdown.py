"""Turns the first termination signal into a request to stop."""

import signal
import threading
from typing import Any

from typing_extensions import Self

from ._process import at_fork

_SIGNALS = [getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGBREAK") if hasattr(signal, name)]


class Shutdown:
    """Handles signals inside `with`, on the main thread, unless the application has its own handlers."""

    def __init__(self) -> None:
        # Not an Event: a signal handler must not take a lock that the interrupted code may hold.
        self.requested = False
        self._previous: dict[int, Any] = {}

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread():
            _active.add(self)
            for number in _SIGNALS:
                if (handler := signal.getsignal(number)) in (signal.SIG_DFL, signal.default_int_handler):
                    self._previous[number] = handler
                    signal.signal(number, self._handle)
        return self

    def __exit__(self, *_: object) -> None:
        if threading.current_thread() is threading.main_thread():
            for number, handler in self._previous.items():
                if signal.getsignal(number) == self._handle:
                    signal.signal(number, handler)
            _active.discard(self)

    def _handle(self, *_: object) -> None:
        if self.requested:
            raise KeyboardInterrupt
        self.requested = True


_active: set[Shutdown] = set()
_forking = threading.local()


def _block_signals() -> None:
    """Python discards a signal that reaches an inherited handler before the child's fork hooks have run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _active else None


def _unblock_signals() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _restore_handlers() -> None:
    try:
        for shutdown in list(_active):
            shutdown.__exit__()
    finally:
        _unblock_signals()


at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_restore_handlers)
