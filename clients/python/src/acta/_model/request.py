"""Requests, each try at one, and its response or the reason why it has none.

An operation is a generator of the requests that it needs, so that blocking and async callers can share it.
"""

import json
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from typing import Any, Generic, Protocol, TypeVar

from .wire import fields

T = TypeVar("T")

PATIENCE = 10.0
# For a robot's requests and for files. A failover can leave a connection open but silent, so it is replaced after this
# many seconds.
LONG_PATIENCE = 30.0
# Longer than the server's own limit, so that a large write is not sent again while it is running.
MAX_PATIENCE = 130.0

_PAGE_SIZE = 200


class Upload(Protocol):
    """A file that each attempt reads from its start."""

    name: str

    def chunks(self) -> Generator[bytes, None, None]: ...


class Download(Protocol):
    """Takes a file, which each attempt begins again."""

    def begin(self) -> None: ...
    def write(self, chunk: bytes) -> None: ...
    def end(self) -> None: ...


@dataclass(slots=True)
class Request:
    method: str
    path: str
    # A value, or bytes of JSON.
    body: Any = None
    params: dict[str, Any] | None = None
    headers: dict[str, str] = field(default_factory=dict)
    # How long the server may be silent before the request counts as lost.
    patience: float = PATIENCE
    is_repeatable: bool = True
    # Replaces the client's `retry_for`. An explicit `timeout` still applies.
    deadline: float | None = None
    # How long the server may hold the request back, in addition to `patience`.
    hold: float = 0
    needs_headers: bool = False
    # The file that is the request's body, or that takes the response's.
    source: Upload | None = None
    sink: Download | None = None
    # When the call began, if it has waited before making this request.
    started: float | None = None
    # Asked before each repeat.
    is_wanted: Callable[[], bool] = field(default=lambda: True)
    # Set after a failed attempt that the server may have applied, or may still apply.
    is_in_doubt: bool = False


@dataclass
class Pause:
    seconds: float
    # The job that the caller is waiting for, whether it would wait for ever, and whether a robot has the job.
    job_id: str | None = None
    is_endless: bool = False
    is_claimed: bool = False
    # For a coroutine that would poll far too often, or be too late.
    always_holds: bool = False


# Work on this machine's files, which a coroutine must do on a thread.
Local = Callable[[], Any]

Operation = Generator[Request | Pause | Local, Any, T]
"""A request is answered with the response's JSON, or with the response if it needs headers, or else raises the server's
`ApiError`. Local work is answered with its result, and a pause with whether the caller can afford a request that the
server holds back.
"""


@dataclass
class Listing(Generic[T]):
    """A list that is read a page at a time. Without a path it is empty."""

    path: str | None
    parse: Callable[[dict[str, Any]], T]
    selection: dict[str, Any] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)

    def first(self, limit: int = _PAGE_SIZE) -> Request | None:
        if self.path is None:
            return None
        return Request("GET", self.path, params=fields({**self.selection, "limit": limit}), headers=self.headers)

    def after(self, request: Request, page: dict[str, Any]) -> Request | None:
        if not page["next"]:
            return None
        return Request("GET", request.path, params={**(request.params or {}), "cursor": page["next"]})


@dataclass(slots=True)
class Exchange:
    method: str
    # With its query.
    url: str
    headers: dict[str, str]
    content: bytes | None
    # When the whole call ends, and how long the server may be silent.
    deadline: float
    patience: float
    is_held: bool = False
    source: Upload | None = None
    sink: Download | None = None


@dataclass(slots=True)
class Response:
    status_code: int
    # By names in lower case.
    headers: dict[str, str]
    content: bytes

    @property
    def is_file(self) -> bool:
        return self.status_code == 200 and self.headers.get("content-type") == "application/octet-stream"

    def json(self) -> Any:
        return json.loads(self.content.decode())

    def latest_time(self) -> float:
        """An upper bound on the server's clock at its answer. Raises KeyError or ValueError if that is unknown."""
        return parsedate_to_datetime(self.headers["date"]).timestamp() + 1  # The header is rounded down to a second.


class TransportError(Exception):
    """A try has got no response."""

    # Whether the server cannot have received any of the request.
    is_unsent = False


class ReadError(TransportError):
    """The connection has broken."""


class ReadTimeout(TransportError):
    """The server has been silent for too long."""


class ConnectError(TransportError):
    is_unsent = True


class UntrustedServer(ConnectError):
    """The server's certificate has failed verification."""


class UnusableBinary(ConnectError):
    """There is no binary that can be a private server."""


class LocalTimeout(TransportError):
    """A try has run out of time while it was not waiting for the server."""

    def __init__(self, message: str, is_unsent: bool) -> None:
        super().__init__(message)
        self.is_unsent = is_unsent
