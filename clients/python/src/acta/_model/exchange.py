"""One try at a request, and its response or the reason why it has none. Both kinds of connection share these."""

import json
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Any
from urllib.parse import urlencode

from .request import Download, Upload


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


def query(params: dict[str, Any]) -> str:
    return urlencode({name: str(value).lower() if isinstance(value, bool) else value for name, value in params.items()})
