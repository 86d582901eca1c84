"""HTTP requests, with retries."""

import logging
import random
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import httpx

from ._connections import Connections
from ._errors import ActaError, ApiError, LeaseLost, Unavailable
from ._trust import Verify
from ._version import __version__
from ._wire import encode

logger = logging.getLogger("acta")

_TRANSIENT = {408, 429, 502, 503, 504}
_CONNECT_TIMEOUT = 5.0
_MAX_PAUSE = 2.0


class Http:
    def __init__(self, url: str, token: str | None, retry_for: float, verify: Verify) -> None:
        if not url.startswith(("http://", "https://")):
            raise ValueError("the server's URL must start with http:// or https://")
        headers = {"User-Agent": f"acta-python/{__version__}", "Content-Type": "application/json"}
        if token := (token or "").strip():
            if not (token.isascii() and token.isprintable()):
                raise ValueError("the token has invalid characters; use one from `orchestrator tokens create`")
            headers["Authorization"] = f"Bearer {token}"
        self.retry_for = retry_for
        self._url = url.rstrip("/")
        self._host = httpx.URL(url).netloc.decode()
        self._connections = Connections(headers, verify)

    def close(self) -> None:
        self._connections.close()

    def request(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        """Like `send`, but return the response's JSON."""
        response = self.send(method, path, body, **options)
        return None if response.status_code == 204 else response.json()

    def send(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        params: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None,
        timeout: float = 30.0,
        retry_while: Callable[[], bool] | None = None,
    ) -> httpx.Response:
        """Return a successful response. Transient errors are retried for `retry_for`, unless `retry_while` decides."""
        request = partial(
            self._connections.request,
            method,
            self._url + path,
            content=None if body is None else encode(body),
            params=params,
            headers=headers,
            timeout=httpx.Timeout(timeout, connect=_CONNECT_TIMEOUT),
        )
        first_failure, pause = None, 0.05
        while True:
            try:
                return self._send(request)
            except Unavailable as error:
                failing_for = 0.0 if first_failure is None else time.monotonic() - first_failure
                if not (retry_while() if retry_while else failing_for < self.retry_for):
                    raise
                if first_failure is None:
                    first_failure = time.monotonic()
                    logger.warning("%s; retrying", error)
                time.sleep(error._retry_after + random.uniform(pause / 2, pause))
            pause = min(pause * 2, _MAX_PAUSE)

    def _send(self, request: Callable[[], httpx.Response]) -> httpx.Response:
        try:
            response = request()
        except httpx.LocalProtocolError as error:
            raise ValueError(f"invalid request: {error}") from error
        except httpx.TransportError as error:
            if "CERTIFICATE_VERIFY_FAILED" in str(error):
                raise ActaError(f"{self._host} is not trusted ({error}); set SSL_CERT_FILE to its CA") from error
            raise Unavailable(f"no response from `orchestrator serve` at {self._host}: {error!r}") from error
        status = response.status_code
        media_type = response.headers.get("content-type", "")
        if status == 204 or (response.is_success and media_type.startswith("application/json")):
            return response
        problem = response.json() if media_type.startswith("application/problem+json") else {}
        detail = problem.get("detail", f"HTTP {status} from {self._host} is not an Acta response; check the URL")
        if status in _TRANSIENT:
            unavailable = Unavailable(detail)
            if (retry_after := response.headers.get("retry-after", "")).isdecimal():
                # Capped, because a robot notices a shutdown only between attempts.
                unavailable._retry_after = min(float(retry_after), _MAX_PAUSE)
            raise unavailable
        if problem.get("code") == "lease-lost":
            raise LeaseLost(detail)
        raise ApiError(detail, status, problem.get("code", "unexpected"), problem.get("field"))
