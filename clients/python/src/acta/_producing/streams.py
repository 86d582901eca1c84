"""Reading a job's stream, a page at a time."""

from functools import partial
from typing import Any

from .._encryption.cipher import Cipher
from .._model.job import parse_failure
from .._model.request import Operation, Pause, Request
from .._model.stream import StreamEvent
from .._model.wire import FOREVER, Duration, duration, fields, job_path, seconds
from .._runtime.clock import monotonic
from .following import HOLD, within_wait
from .keys import Target, on_job

# Between the polls of a reader that cannot wait on the server.
_PAUSE = 0.1
# After a wait without events, the next is this much longer. That is still within the minute that proxies allow.
_IDLE_FACTOR = 3


class StreamReader:
    """`request_timeout` is the client's bound on each request. With `timeout=None`, an outage raises as in any call."""

    def __init__(
        self,
        cipher: Cipher,
        target: Target,
        after: str | None,
        children: bool,
        timeout: Duration | None,
        request_timeout: float | None,
    ) -> None:
        self.has_ended = False
        self._cipher = cipher
        self._target = target
        self._after = after
        self._children = "true" if children else None
        self._limit = None if timeout is None else seconds("timeout", timeout)
        self._start = monotonic()
        self.max_hold = (request_timeout or FOREVER) / 2
        self._id: str | None = None
        self._has_caught_up = False
        self._is_claimed = False

    def next_page(self) -> Operation[list[dict[str, Any]]]:
        """The events in their JSON form. The first call does not wait for any, and a later one for some seconds."""
        if self._id is None:
            return (yield from on_job(self._target, partial(self._read, hold=0), self._bounded))
        left = FOREVER if self._limit is None else self._start + self._limit - monotonic()
        if left <= 0:
            if self._has_caught_up:
                raise TimeoutError(f"{self._id} has not finished")
            return (yield from self._read(self._id, hold=0))
        pause = Pause(0, self._id, left == FOREVER, self._is_claimed, always_holds=True)
        if not (may_hold := (yield pause)) and self._has_caught_up:
            pause.seconds = min(_PAUSE, left)
            yield pause
        hold = min(HOLD * (_IDLE_FACTOR if self._has_caught_up else 1), self.max_hold, left)
        return (yield from self._read(self._id, hold if may_hold else 0))

    def decrypt(self, raw: dict[str, Any]) -> dict[str, Any]:
        for name in ("value", "output"):
            if name in raw:
                raw[name] = self._cipher.decrypt(raw[name])
        return raw

    def parse(self, raw: dict[str, Any]) -> StreamEvent:
        get = self.decrypt(raw).get
        event = StreamEvent(raw["type"], raw["cursor"], raw["job"], get("step"), get("stream"), value=get("value"))
        event.number = get("number") or get("from", 0)
        if event.type != "data":
            event.text, event.state, event.output = get("text"), get("state"), get("output")
            event.error = parse_failure({"exception": get("error")})
        return event

    def _read(self, job_id: str, hold: float) -> Operation[list[dict[str, Any]]]:
        wait = duration("wait", hold) if hold else None
        params = fields({"after": self._after, "children": self._children, "wait": wait})
        request = Request("GET", f"{job_path(job_id)}/stream", params=params, headers=self._target.headers(), hold=hold)
        page = yield self._bounded(request)
        events: list[dict[str, Any]] = page["items"]
        self._id, self._after, self.has_ended, self._has_caught_up = job_id, page["next"], page["ended"], not events
        if events and events[-1]["type"] == "state":
            self._is_claimed = events[-1]["state"] in ("claimed", "running")
        return events

    def _bounded(self, request: Request) -> Request:
        if self._limit is None:
            return request
        # A reader who has used up its time still gets the events that are there.
        return within_wait(request, monotonic(), max(self._start + self._limit - monotonic(), 0))
