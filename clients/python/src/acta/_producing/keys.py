"""The calls that take a job's id or its key."""

import re
from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar, cast

from .._encryption.cipher import Cipher
from .._model.errors import ApiError
from .._model.request import Operation, Request
from .._model.wire import Duration, fields, seconds, split_queue
from .._runtime.clock import monotonic
from .._transport.http import Http
from . import operations
from .following import Follower, within_wait
from .producer import BaseQueue

T = TypeVar("T")

_ID = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}")


@dataclass
class Target:
    """A job's id or key. The queue and the job name narrow the search for a key."""

    text: str
    queue: str | BaseQueue | None = None
    name: str | None = None

    def selection(self) -> dict[str, Any]:
        queue = self.queue.name if isinstance(self.queue, BaseQueue) else self.queue
        if not isinstance(queue, str | None):
            raise TypeError(f"queue must be a queue's name or client.queue(...), not {queue!r}")
        qualified = None if queue is None else "/".join(split_queue(queue))
        return fields({"key": self.text, "queue": qualified, "name": self.name})


@dataclass
class JobCall(Generic[T]):
    """An operation on the job that a target names. An id is tried first, and so costs nothing more."""

    target: Target
    # Takes an id.
    operation: Callable[[str], Operation[T]]
    # With this text as its id, the operation would reach another route.
    reserved: str
    # Limits the lookup to what is left of the call's time.
    limit: Callable[[Request], Request]

    def run(self, http: Http) -> T:
        plan = self._plan()
        try:
            operation = next(plan)
            while True:
                try:
                    answer = http.run(operation)
                except ApiError as error:
                    operation = plan.throw(error)
                else:
                    operation = plan.send(answer)
        except StopIteration as end:
            return cast(T, end.value)

    async def run_async(self, http: Http) -> T:
        plan = self._plan()
        try:
            operation = next(plan)
            while True:
                try:
                    answer = await http.run_async(operation)
                except ApiError as error:
                    operation = plan.throw(error)
                else:
                    operation = plan.send(answer)
        except StopIteration as end:
            return cast(T, end.value)

    def _plan(self) -> Generator[Operation[Any], Any, Any]:
        """Yields operations, and gets the result or the `ApiError` of each. An operation cannot catch that itself."""
        text, selection = self.target.text, self.target.selection()
        if not isinstance(text, str) or not text:
            raise ValueError(f"{text!r} is not a job id or key")
        unknown_id = None
        if _ID.fullmatch(text) and text != self.reserved:
            try:
                return (yield self.operation(text))
            except ApiError as error:
                if error.code != "not-found":
                    raise
                unknown_id = error
        try:
            job_id = yield self._look_up(selection)
        except ApiError as error:
            if error.status != 404 or text == self.reserved:
                raise
            # As in release 0.4, the error is the one for this text as an id.
            if unknown_id:
                raise unknown_id from None
            job_id = text
        return (yield self.operation(job_id))

    def _look_up(self, selection: dict[str, Any]) -> Operation[str]:
        return str((yield self.limit(Request("GET", "/lookup", params=selection)))["id"])


def result(cipher: Cipher, target: Target, timeout: Duration, request_timeout: float | None) -> JobCall[Any]:
    started = monotonic()
    limit = partial(within_wait, started=started, limit=seconds("timeout", timeout))
    return JobCall(
        target, lambda job_id: Follower(cipher, job_id, timeout, request_timeout, started).result(), "export", limit
    )


def cancel(target: Target, force: bool, reason: str | None) -> JobCall[None]:
    return _action(target, lambda job_id: operations.cancel_request(job_id, force, reason))


def signal(cipher: Cipher, target: Target, name: str, payload: Any, idempotency_key: str | None) -> JobCall[None]:
    return _action(target, lambda job_id: operations.signal_request(cipher, job_id, name, payload, idempotency_key))


def _action(target: Target, request_for: Callable[[str], Request]) -> JobCall[None]:
    started = monotonic()

    def limit(request: Request) -> Request:
        request.started = started
        return request

    def act(job_id: str) -> Operation[None]:
        yield limit(request_for(job_id))

    return JobCall(target, act, "bulk", limit)
