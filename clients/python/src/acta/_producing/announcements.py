"""Tells a private server of a SQLite outbox, which it then relays, and records in the ledger for the workers."""

import json
import threading
from weakref import WeakKeyDictionary

from .._hooks.tracing import Untraced
from .._model.errors import ApiError
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._runtime.process import PerProcess
from .._transaction.outbox import OutboxFile
from .._transport.http import Http
from .._transport.ledger_ids import LedgerIds
from .._transport.private import PrivateServer

# An outbox must work while the ledger is away, or is locked by the caller's own transaction.
_PATIENCE = 2.0
_PAUSE_AFTER_REFUSAL = 5.0
_OTHER_LEDGER = "other-ledger"

# By the file and the id of the ledger, if that is known. Clients share them, because each web request may have its own.
_Announcements = dict[tuple[OutboxFile, str | None], "Announcement"]
_latest: "PerProcess[WeakKeyDictionary[PrivateServer, _Announcements]]" = PerProcess(WeakKeyDictionary)


class Announcement:
    """One request, on a thread that waits out an outage."""

    def __init__(self, file: OutboxFile, ledger: str | None, refusal: str | None) -> None:
        # The server's words, if the ledger was deleted or replaced. They stand until a request is accepted.
        self.refusal = refusal
        self._file = file
        self._ledger = ledger
        self._learners: set[LedgerIds] = set()
        self._deadline = monotonic() + _PATIENCE
        self._ended = threading.Event()
        # The run of the private server that has accepted it.
        self._accepted_by: object = None
        self._failed_at: float | None = None

    @property
    def is_awaited(self) -> bool:
        return bool(self.refusal) or (not self._ended.is_set() and monotonic() < self._deadline)

    def wait(self) -> None:
        self._ended.wait(self._deadline - monotonic())
        if refusal := self.refusal:
            raise ApiError(refusal, 424, _OTHER_LEDGER)

    def needs_repeat(self, server: PrivateServer) -> bool:
        if not self._ended.is_set():
            return False
        if self._failed_at is not None:
            return monotonic() - self._failed_at >= _PAUSE_AFTER_REFUSAL
        return self._accepted_by is None or self._accepted_by is not server.current_run

    def teach(self, ledger_ids: LedgerIds, place: str) -> None:
        """Give a client the ledger's id, now or once the answer has come."""
        if not self._ended.is_set():
            self._learners.add(ledger_ids)
        ledger_ids.learn(place, self._ledger)

    def start(self, http: Http, server: PrivateServer) -> None:
        # The process may exit before the request is answered, as when its transaction blocks the ledger's creation.
        line = json.dumps(self._file._asdict() | ({"ledger": self._ledger} if self._ledger else {})).encode() + b"\n"
        server.tell(line)
        try:
            threading.Thread(target=self._send, args=[http, server, line], name="acta-outbox", daemon=True).start()
        except RuntimeError as error:  # The process has no room for a thread.
            self._fail(error)

    def _send(self, http: Http, server: PrivateServer, line: bytes) -> None:
        try:
            with Untraced():
                http.request("POST", "/private/outbox", self._file._asdict(), retry_while=lambda: True)
        except Exception as error:
            self._fail(error)
        else:
            self._accepted_by, self.refusal = server.current_run, None
            self._ledger = http.endpoint.ledger_ids.get(server.place)
            _latest.get()[server][self._file, self._ledger] = self
            while self._learners:
                self._learners.pop().learn(server.place, self._ledger)
            self._ended.set()
        server.stop_telling(line)

    def _fail(self, error: Exception) -> None:
        logger.error("the outbox in %s is not relayed: %s; a later enqueue tries again", self._file.path, error)
        if isinstance(error, ApiError) and error.code == _OTHER_LEDGER:
            self.refusal = str(error)
        self._failed_at = monotonic()
        self._ended.set()


def announce(http: Http, file: OutboxFile | None) -> Announcement | None:
    """Returns the announcement if the caller should wait for it. Two threads may both send one, which does no harm."""
    if not (file and (server := http.endpoint.private)):
        return None
    latest, ledger = _latest.get().setdefault(server, {}), http.endpoint.ledger_ids.get(server.place)
    if not (announcement := latest.get((file, ledger))) or announcement.needs_repeat(server):
        announcement = latest[file, ledger] = Announcement(file, ledger, announcement.refusal if announcement else None)
        announcement.start(http, server)
    if not ledger:
        announcement.teach(http.endpoint.ledger_ids, server.place)
    return announcement if announcement.is_awaited else None


def repeat_refused(http: Http) -> Announcement | None:
    """Call it before a write, so that a client whose ledger is gone leaves no row for another ledger."""
    if server := http.endpoint.private:
        for (file, ledger), announcement in _latest.get().get(server, {}).copy().items():
            if announcement.refusal and ledger == http.endpoint.ledger_ids.get(server.place):
                return announce(http, file)
    return None
