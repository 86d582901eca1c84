"""Runs operations against the server, blocking or as coroutines."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar, cast
from weakref import WeakSet

from .._model.errors import ApiError
from .._model.exchange import Response, TransportError
from .._model.request import LONG_PATIENCE, Listing, Local, Operation, Pause, Request
from .._runtime.contact import Expectation
from .._runtime.loops import loops
from .._runtime.process import PerProcess
from .._runtime.threads import file_threads
from .._sharing.lines import Sharing
from .attempts import Attempts
from .connections import Connections
from .endpoint import Endpoint
from .trust import Verify

T = TypeVar("T")

# How many coroutines may each keep a connection to wait on the server. Further ones poll.
_MAX_HOLDING = 100

# Every live `Http`, so that the test fixture can redirect its requests.
instances: "WeakSet[Http]" = WeakSet()


class Http:
    def __init__(self, endpoint: Endpoint, retry_for: float, timeout: float | None, verify: Verify) -> None:
        endpoint.check()
        self.retry_for = retry_for
        self.timeout = timeout
        self.endpoint = endpoint
        self.verify = verify
        self.connections = Connections(endpoint, verify)
        self.sharing = PerProcess(Sharing)
        self._holding: set[object] = set()
        instances.add(self)

    @property
    def _url(self) -> str:
        return self.endpoint.url

    def run(self, operation: Operation[T], retry_while: Callable[[], bool] | None = None) -> T:
        """With `retry_while` the requests are a robot's, which have no deadline."""
        reply: Any = None
        wait, waits = None, loops.get()
        try:
            while True:
                try:
                    step = operation.throw(reply) if isinstance(reply, ApiError) else operation.send(reply)
                except StopIteration as end:
                    return cast(T, end.value)
                if isinstance(step, Pause):
                    if step.job_id and not wait:
                        wait = waits.begin_wait(step.job_id, step.is_endless)
                    waits.sleep(wait, step)
                    reply = not (wait and wait.is_suspended)
                elif isinstance(step, Local):
                    reply = step.work()
                else:
                    try:
                        reply = _reply(step, self.perform(step, retry_while))
                    except ApiError as error:
                        reply = error
        finally:
            if wait:
                waits.end_wait(wait)
            operation.close()
            del reply  # An error's traceback holds this frame.

    async def run_async(self, operation: Operation[T]) -> T:
        reply: Any = None
        try:
            while True:
                try:
                    step = operation.throw(reply) if isinstance(reply, ApiError) else operation.send(reply)
                except StopIteration as end:
                    return cast(T, end.value)
                if isinstance(step, Pause):
                    await asyncio.sleep(step.seconds)
                    if len(self._holding) < _MAX_HOLDING:
                        self._holding.add(operation)
                    reply = operation in self._holding
                elif isinstance(step, Local):
                    reply = await file_threads.run(step.work)
                else:
                    try:
                        reply = _reply(step, await self._perform_async(step))
                    except ApiError as error:
                        reply = error
        finally:
            self._holding.discard(operation)
            operation.close()
            del reply  # An error's traceback holds this frame.

    def call(self, request: Request) -> Any:
        """Make one request of an application, and return the response's JSON."""
        return _json(self.perform(request))

    def iterate(self, listing: Listing[T]) -> Iterator[T]:
        request = listing.first()
        while request:
            page = self.call(request)
            yield from map(listing.parse, page["items"])
            request = listing.after(request, page)

    async def iterate_async(self, listing: Listing[T]) -> AsyncIterator[T]:
        request = listing.first()
        while request:
            page = _json(await self._perform_async(request))
            for raw in page["items"]:
                yield listing.parse(raw)
            request = listing.after(request, page)

    def request(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        """Like `send`, but return the response's JSON."""
        return _json(self.send(method, path, body, **options))

    def send(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        params: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None,
        timeout: float = LONG_PATIENCE,
        retry_while: Callable[[], bool] = lambda: False,
    ) -> Response:
        """Make a robot's request, which has no deadline. `timeout` is how long the server may be silent."""
        return self.perform(Request(method, path, body, params, headers or {}, timeout), retry_while)

    def perform(self, request: Request, retry_while: Callable[[], bool] | None = None) -> Response:
        """With `retry_while` the request is a robot's."""
        outcome: Response | TransportError
        if retry_while:
            attempts = Attempts.of_robot(self.endpoint, request, retry_while)
        else:
            attempts = Attempts.of_call(self.endpoint, request, self.retry_for, self.timeout)
        while True:
            try:
                with Expectation(attempts.usual_delay) as contact:
                    outcome = self.connections.request(attempts.next(), self.endpoint.ledger_ids)
            except TransportError as error:
                outcome = error
            if isinstance(verdict := attempts.judge(outcome), Response):
                return verdict
            contact.note_wait(verdict)
            time.sleep(verdict)

    async def _perform_async(self, request: Request) -> Response:
        outcome: Response | TransportError
        attempts = Attempts.of_call(self.endpoint, request, self.retry_for, self.timeout)
        while True:
            try:
                with Expectation(attempts.usual_delay) as contact:
                    outcome = await self.connections.request_async(attempts.next(), self.endpoint.ledger_ids)
            except TransportError as error:
                outcome = error
            if isinstance(verdict := attempts.judge(outcome), Response):
                return verdict
            contact.note_wait(verdict)
            await asyncio.sleep(verdict)


def _reply(request: Request, response: Response) -> Any:
    return response if request.needs_headers else _json(response)


def _json(response: Response) -> Any:
    return None if response.status_code == 204 or response.is_file else response.json()
