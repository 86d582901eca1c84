"""Tells a private server of a SQLite outbox, which it then relays, and records in the ledger for the workers."""

import threading
from weakref import WeakKeyDictionary

from .._hooks.tracing import Untraced
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._runtime.process import PerProcess
from .._transaction.outbox import OutboxFile
from .._transport.http import Http
from .._transport.private import PrivateServer

# An outbox must work while the ledger is away, or is locked by the caller's own transaction.
_PATIENCE = 2.0
_PAUSE_AFTER_REFUSAL = 5.0

_latest: "PerProcess[WeakKeyDictionary[PrivateServer, dict[OutboxFile, Announcement]]]" = PerProcess(WeakKeyDictionary)


class Announcement:
    """One request, on a thread that waits out an outage."""

    def __init__(self, file: OutboxFile) -> None:
        self._file = file
        self._deadline = monotonic() + _PATIENCE
        self._ended = threading.Event()
        self._is_overdue = False
        # The run of the private server that has accepted it.
        self._accepted_by: object = None
        self._refused_at: float | None = None

    @property
    def is_awaited(self) -> bool:
        return not (self._ended.is_set() or self._is_overdue)

    def wait(self) -> None:
        if not self._ended.wait(self._deadline - monotonic()) and not self._is_overdue:
            self._is_overdue = True
            logger.warning("the outbox in %s is not relayed until the ledger answers; still trying", self._file.path)

    def needs_repeat(self, server: PrivateServer) -> bool:
        if not self._ended.is_set():
            return False
        if self._refused_at is not None:
            return monotonic() - self._refused_at >= _PAUSE_AFTER_REFUSAL
        return self._accepted_by is None or self._accepted_by is not server.current_run

    def start(self, http: Http, server: PrivateServer) -> None:
        try:
            threading.Thread(target=self._send, args=[http, server], name="acta-outbox", daemon=True).start()
        except RuntimeError as error:  # The process has no room for a thread.
            self._fail(error)

    def _send(self, http: Http, server: PrivateServer) -> None:
        try:
            with Untraced():
                http.send("POST", "/private/outbox", self._file._asdict(), retry_while=lambda: True)
        except Exception as error:
            self._fail(error)
        else:
            self._accepted_by = server.current_run
            self._ended.set()

    def _fail(self, error: Exception) -> None:
        logger.error("the outbox in %s is not relayed: %s; a later enqueue tries again", self._file.path, error)
        self._refused_at = monotonic()
        self._ended.set()


def announce(http: Http, file: OutboxFile | None) -> Announcement | None:
    """Returns the announcement if the caller should wait for it. Two threads may both send one, which does no harm."""
    if not (file and (server := http.endpoint.private)):
        return None
    latest = _latest.get().setdefault(server, {})
    if not (announcement := latest.get(file)) or announcement.needs_repeat(server):
        announcement = latest[file] = Announcement(file)
        announcement.start(http, server)
    return announcement if announcement.is_awaited else None
