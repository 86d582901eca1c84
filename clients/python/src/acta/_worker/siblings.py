"""Shows that a worker lives, and reports the deaths of the other workers on its machine."""

import secrets
import threading

from .._hooks.tracing import Untraced
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._transport.http import Http
from .._transport.mark import is_supervised
from .signs import Signs

_INTERVAL = 0.5
# A claim that was on its way may still take jobs for a dead worker. So a death is reported again after this time.
_ECHO = 3.0
# How long the first claim waits for the report of a dead predecessor.
_FIRST_LOOK = 2.0
# How long a supervisor has to end the programs of a dead worker, before another of its workers reports the death.
_HEAD_START = 0.5
_REPORT_TIMEOUT = 10.0
_MAX_PER_REPORT = 1000

# The signs of workers that have left jobs behind. They stay until the process ends, and then tell the next worker.
_kept: list[Signs] = []


class Life:
    """One run of a worker, which its queue workers share."""

    def __init__(self, http: Http) -> None:
        self.id = f"{secrets.randbits(52) or 1:013x}"
        self.headers = {"Acta-Worker": self.id}
        self._http = http
        self._lock = threading.Lock()
        self._members = 0
        self._leaves_jobs = False
        self._has_looked = threading.Event()
        self._has_ended = threading.Event()
        # When each death was first reported.
        self._reported: dict[str, float] = {}

    def join(self) -> None:
        with self._lock:
            self._members += 1
            if self._members == 1:
                if private := self._http.endpoint.private:
                    private.expect_worker()
                self._signs = Signs(self._http.endpoint.place())
                self._signs.put_up(self.id)
                self._thread = threading.Thread(target=self._watch, name="acta-siblings", daemon=True)
                self._thread.start()

    def await_first_look(self) -> None:
        """A predecessor's jobs come back before the first claim, so that a run until idle finds them."""
        if not self._has_looked.is_set():
            self._has_looked.wait(_FIRST_LOOK)
            self._has_looked.set()

    def leave(self, leaves_jobs: bool) -> None:
        with self._lock:
            self._members -= 1
            self._leaves_jobs |= leaves_jobs
            if self._members > 0:
                return
        self._has_ended.set()
        for worker in list(self._reported):
            self._signs.take_down(worker)
        if self._leaves_jobs:
            _kept.append(self._signs)
        else:
            self._signs.close(self.id)
        self._thread.join(_INTERVAL)

    def _watch(self) -> None:
        warned = False
        while not self._has_ended.is_set():
            try:
                self._look()
                warned = False
            except Exception as error:  # The thread must survive an outage.
                if not warned and not self._has_ended.is_set():
                    logger.warning("could not report a dead worker: %s", error)
                warned = True
            self._has_looked.set()
            self._has_ended.wait(_INTERVAL)

    def _look(self) -> None:
        echoes = {worker for worker, at in self._reported.items() if monotonic() - at >= _ECHO}
        due = sorted(echoes | (self._signs.dead() - self._reported.keys()))[:_MAX_PER_REPORT]
        if not due:
            return
        if is_supervised.get() and self._has_ended.wait(_HEAD_START):
            return
        with Untraced():
            self._http.send("POST", "/workers/deaths", {"workers": due}, timeout=_REPORT_TIMEOUT)
        for worker in due:
            if worker in echoes:
                del self._reported[worker]
                self._signs.take_down(worker)
            else:
                self._reported[worker] = monotonic()
