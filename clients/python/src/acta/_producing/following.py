"""Waiting for a job's result or its next change: on the server where that is possible, and otherwise by polling."""

import sys
from typing import Any

from .._encryption.cipher import Cipher
from .._model.errors import JobFailed
from .._model.job import Job
from .._model.request import Operation, Pause, Request
from .._model.wire import FOREVER, Duration, duration, job_path, seconds
from .._runtime.clock import monotonic

# How long the server may hold a request. Windows cannot interrupt a blocked read, so there this also delays Ctrl+C.
HOLD = 2.0 if sys.platform == "win32" else 15.0
# How long after the caller's timeout the answer to a held request may arrive.
_HOLD_GRACE = 0.5
# However short its timeout, a caller gets this long to find a job finished.
_MIN_READ = 1.0
# The last poll starts this long before the end.
_LAST_READ = 0.05
_FIRST_PAUSE = 0.01
_MAX_PAUSE = 1.0


def has_finished(job: Job) -> bool:
    return job.state in ("succeeded", "failed", "cancelled")


def within_wait(request: Request, started: float, limit: float) -> Request:
    """Repeat a request for as long as its caller waits for a job."""
    if limit == 0:
        request.is_repeatable = False
    else:
        request.deadline = started + max(limit + (_HOLD_GRACE if request.hold else 0), _MIN_READ)
    return request


class Follower:
    """`request_timeout` is the client's bound on each request. `timeout` counts from `started`, or from now."""

    def __init__(
        self,
        cipher: Cipher,
        job_id: str,
        timeout: Duration,
        request_timeout: float | None,
        started: float | None = None,
        headers: dict[str, str] | None = None,
    ) -> None:
        self._cipher = cipher
        self._id = job_id
        self._path = job_path(job_id)
        self._headers = headers or {}
        self._limit = seconds("timeout", timeout)
        self._start = monotonic() if started is None else started
        self._max_hold = min(HOLD, (request_timeout or FOREVER) / 2)
        self._job: Job | None = None
        # Changes with the job's state, attempts and progress.
        self._version: str | None = None

    @property
    def has_ended(self) -> bool:
        return self._job is not None and has_finished(self._job)

    def result(self) -> Operation[Any]:
        job = yield from self._read()
        if not has_finished(job):
            job = yield from self._wait(job, for_any_change=False)
        if job.state != "succeeded":
            raise JobFailed(job)
        return self._cipher.decrypt(job.output)  # If the output is still encrypted, this raises the reason.

    def next_change(self) -> Operation[Job]:
        """The first call returns the job as it is."""
        return self._wait(self._job, for_any_change=True) if self._job else self._read()

    def _wait(self, job: Job, for_any_change: bool) -> Operation[Job]:
        seen = self._version
        pace, pause = _FIRST_PAUSE, 0.0
        while (left := self._left()) > _LAST_READ:
            is_claimed = job.state in ("claimed", "running")
            may_hold = yield Pause(min(pause, left - _LAST_READ), self._id, self._limit == FOREVER, is_claimed)
            hold = min(self._max_hold, self._left()) if may_hold else 0
            asked_at = monotonic()
            job = yield from self._read(hold, self._version if for_any_change else None)
            if has_finished(job) or (for_any_change and self._version != seen):
                return job
            # The time that the server has held the request counts as the pause.
            pace = min(pace * 1.5, _MAX_PAUSE)
            pause = max(pace - (monotonic() - asked_at), 0)
        yield Pause(left)
        raise TimeoutError(f"{self._id} is still {job.status}")

    def _read(self, hold: float = 0, seen: str | None = None) -> Operation[Job]:
        request = Request("GET", self._path, headers=self._headers, hold=hold, needs_headers=True)
        if hold:
            request.params = {"wait": duration("wait", hold), **({"seen": seen} if seen else {})}
        response = yield within_wait(request, self._start, self._limit)
        self._job, self._version = Job(self._cipher.decrypt_job(response.json())), response.headers.get("acta-version")
        return self._job

    def _left(self) -> float:
        return max(self._start + self._limit - monotonic(), 0)
