"""A job's stream as server-sent events, for a browser's `EventSource`. Call these after your own check of the user.

Each takes a `Client` or an `AsyncClient`, a job's id or key, the framework's request, and the options of
`Client.stream`. A browser that reconnects resumes after its `Last-Event-ID`. Each message is one event as JSON, in the
form of the HTTP API, and decrypted. An unknown job gets the status 404, and a cursor of another job 400.

The response ends with the job, or once the ledger has been away for the client's `retry_for`. The browser then
reconnects, and after the job's end gets the status 204, which stops it.
"""

from collections.abc import AsyncIterator, Iterator
from importlib import import_module
from typing import Any, TypedDict

from typing_extensions import Unpack

from ._clients.client import BaseClient
from ._model.errors import ApiError, Unavailable
from ._model.json import encode
from ._model.request import Operation
from ._producing.following import HOLD
from ._producing.keys import Target
from ._producing.producer import BaseQueue
from ._producing.streams import StreamReader
from ._runtime.logger import logger
from ._runtime.stages import complete

__all__ = ["django_stream", "django_stream_async", "fastapi_stream"]

# Proxies must neither keep the response nor hold it back.
_HEADERS = {"Content-Type": "text/event-stream", "Cache-Control": "no-cache, no-transform", "X-Accel-Buffering": "no"}
# A comment. It keeps proxies from closing a quiet connection.
_NOTHING = b":\n\n"


class _Options(TypedDict, total=False):
    after: str | None
    children: bool
    queue: str | BaseQueue | None


async def fastapi_stream(client: BaseClient, job_id: str, request: Any, **options: Unpack[_Options]) -> Any:
    """The response for a route of FastAPI or Starlette."""
    responses, events = import_module("starlette.responses"), _Events(client, job_id, request, options)
    if status := await events.open(is_async=True):
        return responses.Response(status_code=status)
    return responses.StreamingResponse(events.read_async(), headers=_HEADERS)


def django_stream(client: BaseClient, job_id: str, request: Any, **options: Unpack[_Options]) -> Any:
    """The response for a view of Django. Under WSGI, each reader occupies a thread of the web server."""
    return complete(_django_response(_Events(client, job_id, request, options), request, is_async=False))


async def django_stream_async(client: BaseClient, job_id: str, request: Any, **options: Unpack[_Options]) -> Any:
    """Like `django_stream`, for an async view."""
    return await _django_response(_Events(client, job_id, request, options), request, is_async=True)


async def _django_response(events: "_Events", request: Any, is_async: bool) -> Any:
    http = import_module("django.http")
    if status := await events.open(is_async):
        return http.HttpResponse(status=status)
    # Django reads the other kind of iterator to its end before it sends anything.
    is_asgi = isinstance(request, import_module("django.core.handlers.asgi").ASGIRequest)
    return http.StreamingHttpResponse(events.read_async() if is_asgi else events.read(), headers=_HEADERS)


class _Events:
    """A page is read only once the last has been sent."""

    def __init__(self, client: BaseClient, job_id: str, request: Any, options: _Options) -> None:
        target, after = (
            Target(job_id, options.get("queue")),
            request.headers.get("last-event-id") or options.get("after"),
        )
        children = options.get("children", False)
        self._http = client._http
        self._reader = StreamReader(client._cipher, target, after, children, None, client._http.timeout)
        self._first = b""
        self._is_open = True

    async def open(self, is_async: bool) -> int | None:
        """Return the status of a response without events."""
        try:
            self._first = await self._http.run_async(self._next(), is_async=is_async)
        except Unavailable as error:  # A browser does not reconnect after an error status.
            self._give_up(error)
        except ApiError as error:
            if error.status not in (400, 404):
                raise
            return 404 if error.field == "id" else error.status
        return 204 if self._reader.has_ended and not self._first else None

    def read(self) -> Iterator[bytes]:
        self._reader.max_hold = min(
            self._reader.max_hold, HOLD
        )  # WSGI learns only from a write that a browser has gone.
        yield self._first or _NOTHING
        while self._is_open:
            yield complete(self._read_page(is_async=False))

    async def read_async(self) -> AsyncIterator[bytes]:
        yield self._first or _NOTHING
        while self._is_open:
            yield await self._read_page(is_async=True)

    async def _read_page(self, is_async: bool) -> bytes:
        try:
            return await self._http.run_async(self._next(), is_async=is_async) or _NOTHING
        except Unavailable as error:
            self._give_up(error)
            return _NOTHING

    def _next(self) -> Operation[bytes]:
        events = map(self._reader.decrypt, (yield from self._reader.next_page()))
        self._is_open = not self._reader.has_ended
        return b"".join(b"id: %s\ndata: %s\n\n" % (event["cursor"].encode(), encode(event)) for event in events)

    def _give_up(self, error: Unavailable) -> None:
        logger.warning("a browser has to reconnect to a job's stream: %s", error)
        self._is_open = False
