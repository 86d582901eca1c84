"""Shows that a worker lives, and reports the deaths of the other workers on its machine."""

import secrets
import threading
from collections.abc import Callable
from contextlib import suppress

from .._hooks.tracing import Untraced
from .._model.errors import ActaError, ApiError
from .._model.request import Request, Response
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._transport.http import Http
from .._transport.ledger_ids import ledger_of
from .._transport.mark import is_supervised
from .signs import Signs

_INTERVAL = 0.5
# A claim that was on its way may still take jobs for a dead worker. So a death is reported again after this time.
_ECHO = 3.0
# How long the first claim waits for each answer that it needs beforehand.
_FIRST_LOOK = 2.0
# How long a supervisor has to end the programs of a dead worker, before another of its workers reports the death.
_HEAD_START = 0.5
_REPORT_TIMEOUT = 10.0
_MAX_PER_REPORT = 1000

# The signs of workers that may have left jobs behind. They stay until the process ends, and then tell the next worker.
_kept: list[Signs] = []


class Life:
    """One run of a worker, which its queue workers share."""

    def __init__(self, http: Http) -> None:
        self.id = f"{secrets.randbits(52) or 1:013x}"
        self.headers = {"Acta-Worker": self.id}
        # Set once the first heartbeat has ended. Its answer has the ledger's id, which names the signs.
        self._has_called = threading.Event()
        self._http = http
        self._lock = threading.Lock()
        self._members = 0
        self.leaves_jobs = False
        self._signs: Signs | None = None
        self._has_answer = False
        self._first_look = threading.Lock()
        self._has_looked = False
        self._has_ended = threading.Event()
        # When each death was first reported.
        self._reported: dict[str, float] = {}

    def join(self) -> None:
        with self._lock:
            self._members += 1
            if self._members == 1:
                if private := self._http.endpoint.private:
                    private.expect_worker()
                self._thread = threading.Thread(target=self._watch, name="acta-siblings", daemon=True)
                self._thread.start()

    def note_answer(self, response: Response) -> None:
        self._put_up_sign(ledger_of(response))
        self._has_answer = True
        self._has_called.set()

    def note_failure(self) -> None:
        """Of a heartbeat. A refusal, as for a queue that does not exist yet, has told the client the ledger's id."""
        self._has_called.set()

    def prepare_claim(self, retry_while: Callable[[], bool]) -> None:
        """Before the first claim, put up the sign and report any dead predecessor, whose jobs that claim then finds.

        It waits out an outage as the claim would, and leaves any refusal for the claim to report.
        """
        if self._has_looked:
            return
        with self._first_look:
            if not self._has_looked:
                self._find_ledger(retry_while)
                try:
                    # A server that answers heartbeats but not this report must not keep the worker from its work.
                    self._look(_FIRST_LOOK, lambda: not self._has_answer and retry_while())
                except ActaError as error:
                    if not (self._has_answer or isinstance(error, ApiError)):
                        raise
                    logger.debug("could not report a dead worker yet: %s", error)
                self._has_looked = True

    def leave(self, leaves_jobs: bool) -> None:
        with self._lock:
            self._members -= 1
            self.leaves_jobs |= leaves_jobs
            if self._members > 0:
                return
        self._has_ended.set()
        if signs := self._signs:
            for worker in list(self._reported):
                signs.take_down(worker)
            if self.leaves_jobs:
                _kept.append(signs)
            else:
                signs.close(self.id)
        self._thread.join(_INTERVAL)

    def _find_ledger(self, retry_while: Callable[[], bool]) -> None:
        if not self._http.endpoint.ledger_id:
            self._has_called.wait(_FIRST_LOOK)
        self._put_up_sign(self._http.endpoint.ledger_id)
        if not (self._signs or self._has_answer):
            with suppress(ApiError):
                self.note_answer(self._report([], _FIRST_LOOK, retry_while))

    def _put_up_sign(self, ledger: str | None) -> None:
        if ledger and not self._signs:
            with self._lock:
                if self._members and not self._signs:
                    signs = Signs(self._http.endpoint.circle(ledger))
                    signs.put_up(self.id)
                    self._signs = signs

    def _watch(self) -> None:
        warned = False
        while not self._has_ended.wait(_INTERVAL):
            try:
                if self._has_looked:
                    self._look(_REPORT_TIMEOUT, lambda: False)
                warned = False
            except Exception as error:  # The thread must survive an outage.
                if not warned and not self._has_ended.is_set():
                    logger.warning("could not report a dead worker: %s", error)
                warned = True

    def _look(self, timeout: float, retry_while: Callable[[], bool]) -> None:
        if not (signs := self._signs):
            return
        echoes = {worker for worker, at in self._reported.items() if monotonic() - at >= _ECHO}
        due = sorted(echoes | (signs.dead() - self._reported.keys()))[:_MAX_PER_REPORT]
        if not due:
            return
        if is_supervised.get() and self._has_ended.wait(_HEAD_START):
            return
        self._report(due, timeout, retry_while)
        for worker in due:
            if worker in echoes:
                del self._reported[worker]
                signs.take_down(worker)
            else:
                self._reported[worker] = monotonic()

    def _report(self, workers: list[str], timeout: float, retry_while: Callable[[], bool]) -> Response:
        with Untraced():
            request = Request("POST", "/workers/deaths", {"workers": workers}, patience=timeout)
            return self._http.perform(request, retry_while)
