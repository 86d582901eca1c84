"""The calls that take a job's id or its key."""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from .._encryption.cipher import Cipher
from .._model.errors import ApiError, Undecryptable
from .._model.job import Failure
from .._model.request import Operation, Request
from .._model.wire import (
    Duration,
    bare_names,
    fields,
    job_path,
    parse_time,
    qualify,
    queue_path,
    seconds,
    segment,
)
from .._model.workflow import Signal, Step
from .._runtime.clock import monotonic
from . import operations
from .following import Follower, within_wait
from .producer import BaseQueue

T = TypeVar("T")

_ID = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}")
# In the place of an id, these would reach other routes.
_RESERVED = ("bulk", "export")


@dataclass
class Target:
    """A job's id or key. The queue and the job name narrow the search for a key.

    An id must be of that queue too, unless `any_id` is set.
    """

    text: str
    queue: str | BaseQueue | None = None
    name: str | None = None
    any_id: bool = False

    def lookup(self) -> Request:
        queue = self._given_queue()
        selection = fields({"key": self.text, "queue": queue, "name": self.name})
        return Request("GET", "/lookup", params=selection, headers=bare_names(queue_path(queue)) if queue else {})

    def headers(self) -> dict[str, str]:
        """With these, the server refuses a job of another queue."""
        if self.any_id or (queue := self._given_queue()) is None:
            return {}
        path = queue_path(queue)
        return {"Acta-Queue": path.removeprefix("/queues/"), **bare_names(path)}

    def _given_queue(self) -> str | None:
        queue = self.queue._given_name if isinstance(self.queue, BaseQueue) else self.queue
        if not isinstance(queue, str | None):
            raise TypeError(f"queue must be a queue's name or client.queue(...), not {queue!r}")
        return None if queue is None else qualify(queue)


def on_job(
    target: Target, operation: Callable[[str], Operation[T]], limit: Callable[[Request], Request]
) -> Operation[T]:
    """An id is tried first, and so costs nothing more. `limit` bounds the lookup by what is left of the call's time."""
    text, lookup = target.text, target.lookup()
    if not isinstance(text, str) or not text:
        raise ValueError(f"{text!r} is not a job id or key")
    unknown_id = None
    if _ID.fullmatch(text) and text not in _RESERVED:
        try:
            return (yield from operation(text))
        except ApiError as error:
            if error.code != "not-found":
                raise
            unknown_id = error
    try:
        found = yield limit(lookup)
    except ApiError as error:
        if error.code != "not-found" or text in _RESERVED:
            raise
        job_path(text)  # Raises ValueError for text that no URL can hold, such as "..".
        raise unknown_id or ApiError(f"{text!r} is neither an id nor any job's key", 400, "invalid", "id") from None
    return (yield from operation(found["id"]))


def result(cipher: Cipher, target: Target, timeout: Duration, request_timeout: float | None) -> Operation[Any]:
    started = monotonic()
    limit = partial(within_wait, started=started, limit=seconds("timeout", timeout))

    def wait(job_id: str) -> Operation[Any]:
        return Follower(cipher, job_id, timeout, request_timeout, started, target.headers()).result()

    return on_job(target, wait, limit)


def cancel(target: Target, force: bool, reason: str | None) -> Operation[None]:
    return send(target, lambda job_id: operations.action(job_id, "cancel", force=force, reason=reason))


def signal(cipher: Cipher, target: Target, name: str, payload: Any, idempotency_key: str | None) -> Operation[None]:
    def request_for(job_id: str) -> Request:
        cipher.refuse_late_keys()
        request = operations.action(job_id, "signal", name=name, payload=cipher.encrypt(payload, job_id))
        if idempotency_key is not None:
            request.headers, request.is_repeatable = {"Idempotency-Key": segment("key", idempotency_key)}, True
        return request

    return send(target, request_for)


def unread_signals(cipher: Cipher, target: Target) -> Operation[list[Signal]]:
    found = yield from send(target, lambda job_id: Request("GET", f"{job_path(job_id)}/signals"))
    return [Signal(raw["name"], cipher.decrypt(raw["payload"])) for raw in found["items"]]


def steps(cipher: Cipher, target: Target) -> Operation[list[Step]]:
    journal = yield from send(target, lambda job_id: Request("GET", f"{job_path(job_id)}/journal"))
    return [_step(cipher, raw) for raw in journal["items"]]


def _step(cipher: Cipher, raw: dict[str, Any]) -> Step:
    """As in a job, a value that cannot be decrypted stays as it is, so that the rest is readable without the key."""
    value = raw.get("value")
    with suppress(Undecryptable):
        value = list(map(cipher.decrypt, value)) if raw["kind"] == "inbox" and value else cipher.decrypt(value)
    failures = [_failure(cipher, stored, raw["name"]) for stored in raw["failures"]]
    started_at, ended_at = (parse_time(raw[name]) if name in raw else None for name in ("startedAt", "endedAt"))
    return Step(raw["name"], raw["kind"], value, "value" in raw, failures, started_at, ended_at)


def _failure(cipher: Cipher, stored: Any, step: str) -> Failure:
    """A try that was retried has only a message, and was no business failure."""
    try:
        raw = cipher.decrypt(stored)
    except Undecryptable as error:
        raw = {"message": str(error), "code": "undecryptable", "details": stored}
    return Failure(raw.get("kind", "system"), raw["message"], raw.get("code"), raw.get("details"), step=step)


def send(target: Target, request_for: Callable[[str], Request]) -> Operation[Any]:
    started = monotonic()

    def limit(request: Request) -> Request:
        request.started = started
        return request

    def act(job_id: str) -> Operation[Any]:
        request = request_for(job_id)
        request.headers |= target.headers()
        return (yield limit(request))

    return on_job(target, act, limit)
