"""Retries, deadlines and errors of one request."""

import random
import re
from collections.abc import Callable
from functools import cache
from urllib.parse import urlencode

from .._model.errors import ActaError, ApiError, BadAttachment, CallTimedOut, LeaseLost, QueueFull, Unavailable
from .._model.json import encode
from .._model.request import (
    LONG_PATIENCE,
    MAX_PATIENCE,
    Exchange,
    LocalTimeout,
    ReadTimeout,
    Request,
    Response,
    TransportError,
    UntrustedServer,
    UnusableBinary,
)
from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .endpoint import Endpoint

REFUSED_BODY = {400, 413}
_TRANSIENT = {408, 429, 502, 503, 504}
_MAX_PAUSE = 2.0
# After this many tries without an answer, a robot takes its server for slow rather than frozen.
_SHORT_TRIES = 4
# A large body gets the time that it takes at this rate.
_BYTES_PER_SECOND = 100_000
# An internal error that a request itself causes would otherwise hold up its job for ever.
_MAX_INTERNAL_ERRORS = 8
# The version check. This client sends only valid values in these fields, so a server that refuses one is too old.
_VERSION_FIELDS = re.compile(r"protocol|(items\[\d+\]\.)?typed")


class Attempts:
    """Decides how long each attempt at a request may take, and whether another follows."""

    _deadline = FOREVER
    _pause = 0.05
    _has_failed = False
    _is_of_robot = False
    _internal_errors = 0
    _silences = 0

    def __init__(self, endpoint: Endpoint, request: Request, retry_while: Callable[[], bool]) -> None:
        self._endpoint = endpoint
        self._request = request
        body = request.body
        self._content = body if body is None or isinstance(body, bytes) else encode(body)
        self._retry_while = retry_while
        self._patience = min(request.patience + len(self._content or b"") / _BYTES_PER_SECOND, MAX_PATIENCE)
        # A slow server gets more time with each attempt, but a long outage must not delay the recovery.
        self._max_patience = min(self._patience * 3, MAX_PATIENCE)

    @classmethod
    def of_robot(cls, endpoint: Endpoint, request: Request, retry_while: Callable[[], bool]) -> "Attempts":
        """For a robot's request, which has no deadline."""
        self = cls(endpoint, request, retry_while)
        self._is_of_robot = True
        self._max_patience = max(self._patience, LONG_PATIENCE)
        return self

    @classmethod
    def of_call(cls, endpoint: Endpoint, request: Request, retry_for: float, timeout: float | None) -> "Attempts":
        """For an application's call, which ends by a deadline."""
        start = monotonic() if request.started is None else request.started
        if request.source or request.sink:
            # A file takes as long as it takes, so its retries are counted from the first failure.
            retry_end = cache(lambda: monotonic() + retry_for)
            self = cls(endpoint, request, lambda: monotonic() < retry_end())
            self._deadline = FOREVER if timeout is None else start + timeout
            self._max_patience = self._patience
            return self
        retry_until = start + retry_for if request.deadline is None else request.deadline
        self = cls(
            endpoint, request, lambda: request.is_repeatable and monotonic() < retry_until and request.is_wanted()
        )
        if request.deadline is not None:
            self._deadline = min(request.deadline, FOREVER if timeout is None else start + timeout)
        else:
            self._deadline = start + (max(retry_for, self._patience) if timeout is None else timeout)
        if not request.is_repeatable:
            self._patience = MAX_PATIENCE
        return self

    @property
    def usual_delay(self) -> float:
        """How long a healthy server may take to answer: the time of a long poll, or any time for a file."""
        return FOREVER if self._request.source or self._request.sink else self._request.hold

    def next(self) -> Exchange:
        request = self._request
        url = self._endpoint.url + (f"{request.path}?{urlencode(request.params)}" if request.params else request.path)
        return Exchange(
            request.method,
            url,
            request.headers,
            self._content,
            self._deadline,
            self._patience + request.hold,
            request.hold > 0,
            request.source,
            request.sink,
        )

    def judge(self, outcome: Response | TransportError) -> Response | float:
        """Return a successful response, or the seconds to wait before the next attempt."""
        if isinstance(outcome, Response) and (outcome.is_file if self._request.sink else _is_success(outcome)):
            # A starting worker may have a death to report. That must not decide whether it stops at a fault.
            self._endpoint.has_answered |= self._request.path != "/workers/deaths"
            return outcome
        error = _error_of(outcome, self._endpoint)
        is_refused = isinstance(error, ApiError) and 400 <= error.status < 500
        if not (is_refused or (isinstance(outcome, TransportError) and outcome.is_unsent)):
            self._request.is_in_doubt = True
        if self._request.source and isinstance(error, ApiError) and error.field == "attachments":
            # The server noticed late that an earlier attempt was cut, and removed the upload that both share.
            error = Unavailable(f"the upload of {self._request.source.name} was interrupted")
        if self._may_pass(error):
            error = Unavailable(str(error))
        if not isinstance(error, Unavailable):
            raise error
        left = self._deadline - monotonic()
        # A timer may end slightly early.
        if left < 0.005:
            raise CallTimedOut(f"the call timed out: {error}")
        if not self._retry_while():
            raise error
        if not self._has_failed:
            self._has_failed = True
            logger.warning("%s; retrying", error)
        self._silences += isinstance(outcome, ReadTimeout)
        may_be_slow = self._silences >= _SHORT_TRIES if self._is_of_robot else self._deadline != FOREVER
        if isinstance(outcome, ReadTimeout) and may_be_slow:
            self._patience = min(self._patience * 2, self._max_patience)
        pause = error._retry_after + random.uniform(self._pause / 2, self._pause)
        self._pause = min(self._pause * 2, _MAX_PAUSE)
        if pause >= left and self._deadline != self._request.deadline:
            raise CallTimedOut(f"the call timed out: {error}")
        return min(pause, left)

    def _may_pass(self, error: Exception) -> bool:
        """Whether a robot should take this error for a temporary one.

        A wrong URL or CA is an error at the start. Later, the same symptoms come from a proxy or a deployment.
        """
        if not (self._is_of_robot and self._endpoint.has_answered):
            return False
        if not isinstance(error, ApiError):
            return type(error) is ActaError  # An untrusted certificate, or a binary that is being replaced.
        if error.code == "internal":
            self._internal_errors += 1
            # A claim, or a declaration before it, holds up no job, so it is retried without a limit.
            holds_up_no_job = self._request.path.endswith(("/claim", "/on-failure")) or self._request.method == "PUT"
            return holds_up_no_job or self._internal_errors < _MAX_INTERNAL_ERRORS
        return error.status >= 500 or (error.code == "unexpected" and error.status not in REFUSED_BODY)


def _is_success(response: Response) -> bool:
    if response.status_code == 204:
        return True
    return 200 <= response.status_code < 300 and response.headers.get("content-type", "").startswith("application/json")


def _error_of(outcome: Response | TransportError, endpoint: Endpoint) -> Exception:
    host = endpoint.host
    if isinstance(outcome, UntrustedServer):
        return ActaError(f"{host} is not trusted ({outcome}); set SSL_CERT_FILE to its CA")
    if isinstance(outcome, UnusableBinary):
        return ActaError(str(outcome))
    if isinstance(outcome, LocalTimeout):
        return Unavailable(str(outcome))
    if isinstance(outcome, TransportError):
        server = host if endpoint.is_private else f"`orchestrator serve` at {host}"
        return Unavailable(f"no response from {server}: {outcome!r}")
    if (status := outcome.status_code) == 407:
        return ApiError(
            f"HTTP 407 from {host}; check the user and password in the proxy's URL", status, "unexpected", None
        )
    problem = outcome.json() if outcome.headers.get("content-type", "").startswith("application/problem+json") else {}
    advice = "" if status in _TRANSIENT else " is not an Acta response; check the URL"
    detail = problem.get("detail", f"HTTP {status} from {host}{advice}")
    if problem.get("cause") == "damaged-file":
        return BadAttachment(detail)
    if problem.get("code") == "queue-full":
        return QueueFull(detail)
    if status in _TRANSIENT:
        unavailable = Unavailable(detail)
        if (retry_after := outcome.headers.get("retry-after", "")).isdecimal():
            # Capped, because a robot notices a shutdown only between attempts.
            unavailable._retry_after = min(float(retry_after), _MAX_PAUSE)
        return unavailable
    if problem.get("code") == "lease-lost":
        return LeaseLost(detail)
    code, field = problem.get("code", "unexpected"), problem.get("field")
    if _VERSION_FIELDS.fullmatch(field or ""):
        detail = f"this client needs a newer server; upgrade `orchestrator serve` at {host} ({field}: {detail})"
        return ApiError(detail, status, code)
    return ApiError(detail, status, code, field)
