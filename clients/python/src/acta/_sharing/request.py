"""One request for several callers, and how each gets an answer of its own if that request fails."""

from __future__ import annotations

import asyncio
import copy
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager
from typing import Any

from .._clock import monotonic
from .._contact import expecting_answer
from .._errors import ActaError, ApiError, Unavailable
from .._job import Added, parse_added
from .._json import encode
from .._request import Request
from .._tracing import Untraced, trace_headers

# Makes an application's request, and returns the response's JSON.
Send = Callable[[Request], Any]

# The server refuses another body under the same key for an hour.
_KEY_GUARD = 50 * 60.0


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

    def wait(self) -> Added | None:
        with self._waiting():
            # In short waits, because Ctrl+C does not interrupt a wait for a lock on Windows.
            while not wait([self.verdict], 0.25).done:
                pass
            return self.verdict.result()

    async def wait_async(self) -> Added | None:
        with self._waiting():
            return await asyncio.wrap_future(self.verdict)

    @contextmanager
    def _waiting(self) -> Iterator[None]:
        with expecting_answer(0) as contact:
            try:
                yield
            finally:
                contact.was_broken |= self.has_met_outage


class SharedRequest:
    def __init__(self, call: Send, path: str, callers: list[Caller]) -> None:
        self._call = call
        self._path = path
        self._callers = callers
        self._key = uuid.uuid4().hex
        # On the wall clock, which also counts the time that this machine sleeps.
        self._guarded_until = time.time() + _KEY_GUARD

    def send(self) -> Exception | None:
        """Give every caller its result, and return the error of the shared request."""
        request = self._request(self._callers)
        # Retry together only if jobs may have been added. Otherwise each caller can wait for the server alone, and give
        # up without leaving a job behind.
        request.is_wanted = lambda: request.is_in_doubt and not all(each.ended.is_set() for each in self._callers)
        try:
            self._post(request, self._callers)
        except Exception as error:
            if not request.is_in_doubt and isinstance(error, ActaError):
                self._split()
            elif isinstance(error, ApiError):
                self._take_over_key(error)
            else:
                for caller in self._callers:
                    caller.verdict.set_exception(copy.copy(error))
            return error
        return None

    def _take_over_key(self, failure: ApiError) -> None:
        """An earlier try may have added all jobs, or may still do so, and new keys would add them again.

        So one job goes alone under the same key. The server accepts it only if no try has arrived, and from then on
        refuses any that is late.
        """
        for caller in self._callers:
            if caller.ended.is_set() or time.time() > self._guarded_until:
                continue
            request = self._request([caller])
            try:
                self._post(request, [caller])
            except Exception as error:
                if not (isinstance(error, ApiError) and error.status == 409):  # A 409 may mean that the key is taken.
                    caller.verdict.set_exception(error)
                if request.is_in_doubt:  # The key may now belong to this job, and the next could pass for its repeat.
                    break
            else:
                self._split()
                return
        message = f"the job may have been added: its request had no answer, and a repeat failed ({failure})"
        for caller in self._callers:
            if not caller.verdict.done():
                caller.verdict.set_exception(Unavailable(message))

    def _split(self) -> None:
        for caller in self._callers:
            if not caller.verdict.done():
                caller.verdict.set_result(None)

    def _request(self, callers: list[Caller]) -> Request:
        body = b'{"items":[%b]}' % b",".join(caller.json for caller in callers)
        headers = {"Idempotency-Key": self._key}
        params = {"shared": "true"} if len(callers) > 1 else None
        return Request("POST", f"{self._path}/items", body, params, headers=headers, started=callers[0].started)

    def _post(self, request: Request, callers: list[Caller]) -> None:
        try:
            with Untraced():
                results = list(zip(callers, parse_added(self._call(request)), strict=True))
        finally:
            for caller in callers:
                caller.has_met_outage |= request.is_in_doubt
        for caller, added in results:
            caller.verdict.set_result(added)
