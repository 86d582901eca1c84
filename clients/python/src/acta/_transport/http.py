"""Runs operations against the server, blocking or as coroutines."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar, cast
from weakref import WeakSet

from .._model.errors import ApiError
from .._model.request import LONG_PATIENCE, Listing, Operation, Request, Response, TransportError
from .._runtime.contact import Expectation
from .._runtime.loops import loops
from .._runtime.process import PerProcess
from .._runtime.stages import complete
from .._runtime.threads import on_file_thread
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

    def run(self, operation: Operation[T], retry_while: Callable[[], bool] | None = None) -> T:
        """With `retry_while` the requests are a robot's, which have no deadline."""
        return complete(self.run_async(operation, retry_while, is_async=False))

    async def run_async(
        self, operation: Operation[T], retry_while: Callable[[], bool] | None = None, *, is_async: bool = True
    ) -> T:
        """Without `is_async`, it blocks and never suspends."""
        reply: Any = None
        wait, waits = None, loops.get()
        try:
            while True:
                try:
                    step = operation.throw(reply) if isinstance(reply, ApiError) else operation.send(reply)
                except StopIteration as end:
                    return cast(T, end.value)
                if isinstance(step, Request):
                    try:
                        response = await self._perform(step, retry_while, is_async)
                        reply = response if step.needs_headers else _json(response)
                    except ApiError as error:
                        reply = error
                elif callable(step):
                    reply = await on_file_thread(step) if is_async else step()
                elif is_async:
                    await asyncio.sleep(step.seconds)
                    if len(self._holding) < _MAX_HOLDING and not step.always_holds:
                        self._holding.add(operation)
                    reply = step.always_holds or operation in self._holding
                else:
                    if step.job_id and not wait:
                        wait = waits.begin_wait(step.job_id, step.is_endless)
                    waits.sleep(wait, step)
                    reply = not (wait and wait.is_suspended)
        finally:
            if wait:
                waits.end_wait(wait)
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
            page = _json(await self._perform(request, None, is_async=True))
            for raw in page["items"]:
                yield listing.parse(raw)
            request = listing.after(request, page)

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        params: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None,
        timeout: float = LONG_PATIENCE,
        retry_while: Callable[[], bool] = lambda: False,
    ) -> Any:
        """Make a robot's request, and return the response's JSON. `timeout` is how long the server may be silent."""
        return _json(self.perform(Request(method, path, body, params, headers or {}, timeout), retry_while))

    def perform(self, request: Request, retry_while: Callable[[], bool] | None = None) -> Response:
        """With `retry_while` the request is a robot's, which has no deadline."""
        return complete(self._perform(request, retry_while, is_async=False))

    async def _perform(self, request: Request, retry_while: Callable[[], bool] | None, is_async: bool) -> Response:
        outcome: Response | TransportError
        if retry_while:
            attempts = Attempts.of_robot(self.endpoint, request, retry_while)
        else:
            attempts = Attempts.of_call(self.endpoint, request, self.retry_for, self.timeout)
        while True:
            try:
                with Expectation(attempts.usual_delay) as contact:
                    outcome = await self.connections.request(attempts.next(), self.endpoint.ledger_ids, is_async)
            except TransportError as error:
                outcome = error
            if isinstance(verdict := attempts.judge(outcome), Response):
                return verdict
            contact.note_wait(verdict)
            await asyncio.sleep(verdict) if is_async else time.sleep(verdict)


def _json(response: Response) -> Any:
    return None if response.status_code == 204 or response.is_file else response.json()
