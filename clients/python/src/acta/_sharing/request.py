"""One request for several callers, and how each gets an answer of its own if that request fails."""

import asyncio
import copy
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any

from .._hooks.tracing import Untraced, trace_headers
from .._items.new_items import read_added
from .._model.errors import ActaError, ApiError, Unavailable
from .._model.job import Added
from .._model.json import encode
from .._model.request import Request
from .._model.wire import bare_names, new_enqueue_key
from .._runtime.clock import monotonic
from .._runtime.contact import Expectation
from .._runtime.logger import logger

# Makes an application's request, and returns the response's JSON.
Send = Callable[[Request], Any]

# The server refuses another body under the same key for an hour.
_KEY_GUARD = 50 * 60.0
_CONFLICT = 409


class Caller:
    """A single enqueue that waits for a shared request. Create it in the context of that enqueue."""

    def __init__(self, item: dict[str, Any], ended: threading.Event) -> None:
        self.started = monotonic()
        # With the caller's trace context, which a shared request cannot have as a header.
        self.json = encode({**trace_headers(), **item})
        self.keys = {str(item[name]) for name in ("key", "dedupKey") if name in item}
        self.ended = ended
        self.has_met_outage = False
        # None if nothing was added, and the caller must make its own request.
        self.verdict: Future[Added | None] = Future()
        self.verdict.set_running_or_notify_cancel()

    async def wait(self, is_async: bool) -> Added | None:
        start = monotonic()
        with Expectation(0) as contact:
            try:
                if is_async:
                    return await asyncio.wrap_future(self.verdict)
                # In short waits, because Ctrl+C does not interrupt a wait for a lock on Windows.
                while not wait([self.verdict], 0.25).done:
                    pass
                return self.verdict.result()
            finally:
                if self.has_met_outage:
                    contact.note_wait(monotonic() - start)


class SharedRequest:
    def __init__(self, call: Send, path: str, callers: list[Caller]) -> None:
        self._call = call
        self._path = path
        self._callers = callers
        self._key = new_enqueue_key()
        # On the wall clock, which also counts the time that this machine sleeps.
        self._guarded_until = time.time() + _KEY_GUARD

    def send(self) -> Exception | None:
        """Give every caller its result, and return the error of the shared request."""
        request = self._request(self._callers)
        # Retry together only if jobs may have been added. Otherwise each caller can wait for the server alone, and give
        # up without leaving a job behind.
        request.is_wanted = lambda: request.is_in_doubt and self._has_callers()
        try:
            self._add(request)
        except Exception as error:
            if not request.is_in_doubt and isinstance(error, ActaError):
                if type(error) is Unavailable:  # After its subclass `CallTimedOut` there is no time to retry.
                    logger.warning("%s; retrying", error)
                self._split()
            elif isinstance(error, ApiError):
                self._resolve_doubt(request, error)
            else:
                self._fail(error)
            return error
        return None

    def _resolve_doubt(self, request: Request, failure: ApiError) -> None:
        """An earlier try may have added all jobs, or may still do so, and new keys would add them again."""
        try:
            if self._take_over_key():
                self._split()
                return
            # The repeat may have met the locks of the very try that was accepted, and now gets its ids.
            if failure.status == _CONFLICT:
                self._add(request)
                return
            cause: Exception = failure
        except Exception as error:
            cause = error
        self._fail(
            Unavailable(f"the job may have been added: its request had no answer, and a repeat failed ({cause})")
        )

    def _take_over_key(self) -> bool:
        """Send a request without jobs under the same key, and return whether the server has accepted it.

        It does so only if it has accepted no earlier try, and from then on refuses any that is late.
        """
        request = self._request([])
        request.is_wanted = self._has_callers
        try:
            self._post(request)
        except ApiError as error:
            if error.status == _CONFLICT:
                return False
            raise
        return time.time() < self._guarded_until

    def _has_callers(self) -> bool:
        return not all(caller.ended.is_set() for caller in self._callers)

    def _split(self) -> None:
        for caller in self._callers:
            caller.verdict.set_result(None)

    def _fail(self, error: Exception) -> None:
        for caller in self._callers:
            caller.verdict.set_exception(copy.copy(error))

    def _request(self, callers: list[Caller]) -> Request:
        body = b'{"items":[%b]}' % b",".join(caller.json for caller in callers)
        headers = {"Idempotency-Key": self._key, **bare_names(self._path)}
        params = {"shared": "true"} if callers else None
        return Request("POST", f"{self._path}/items", body, params, headers=headers, started=self._callers[0].started)

    def _add(self, request: Request) -> None:
        results = list(zip(self._callers, read_added(self._path, self._post(request)), strict=True))
        for caller, added in results:
            caller.verdict.set_result(added)

    def _post(self, request: Request) -> Any:
        try:
            with Untraced():
                return self._call(request)
        finally:
            for caller in self._callers:
                caller.has_met_outage |= request.is_in_doubt
