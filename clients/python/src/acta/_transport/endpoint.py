"""The server's address, token and proxy, held so that no traceback shows a secret among its variables."""

import os
from collections.abc import Callable

from .._runtime.logger import logger
from .ledger_ids import LedgerIds
from .local_server import LocalServer
from .private import PRIVATE_URL, Outboxes, PrivateServer, is_database_url, private_server
from .proxies import find_proxy
from .urls import Secret, SecretUrl

DEFAULT_URL = "http://127.0.0.1:7878"


class Endpoint:
    """The constructor never raises, so that a caller can delete the URL and the token before `check` raises."""

    def __init__(self, url: str | None, token: str | None, outboxes: Outboxes = ()) -> None:
        self.is_from_environment = not url
        self.has_answered = False
        self.ledger_ids = LedgerIds()
        self._token = token or os.environ.get("ACTA_TOKEN") or ""
        self.proxy: SecretUrl | None = None
        # Set for a server's URL without credentials.
        self.local: LocalServer | None = None
        self.outboxes = outboxes
        self.is_private = False
        self._find_private: Callable[[Outboxes], PrivateServer] | None = None
        self._private: PrivateServer | None = None
        url = url or os.environ.get("ACTA_URL") or DEFAULT_URL
        if is_database_url(url):
            self.use_private(private_server(url, outboxes=outboxes).relaying)
        else:
            self._fault = self._read(url)

    def use_private(self, find: Callable[[Outboxes], PrivateServer]) -> None:
        """Send each request to the private server that `find` returns then."""
        self._find_private, self._fault, self._token, self.proxy = find, None, "", None
        self.url, self._url, self.local, self.is_private = PRIVATE_URL, SecretUrl.parse(PRIVATE_URL), None, True

    @property
    def private(self) -> PrivateServer | None:
        if self._find_private:
            self._private = self._find_private(self.outboxes)  # A server ends once nothing refers to it.
        return self._private

    def check(self) -> None:
        if self._fault:
            raise ValueError(self._fault)
        if self._url.auth and self._token.strip():
            logger.warning("the token is not sent, because the credentials in the server's URL take its place")

    def _read(self, url: str) -> str | None:
        # Neither the URL nor the token is quoted: the two are easily swapped.
        source = "ACTA_URL" if self.is_from_environment else "the server's URL"
        self._url = SecretUrl.parse(url)
        if self._url.scheme not in ("http", "https") or not self._url.host:
            return (
                f"{source} must start with http:// or https:// and name a host, as in {DEFAULT_URL}, "
                "or name a database, as in sqlite:acta.db or postgres://HOST/DATABASE"
            )
        if "?" in str(url) or "#" in str(url):
            return f"{source} must have no query or fragment; percent-encode a ? or # in a password"
        if not (isinstance(self._token, str) and self._token.isascii() and self._token.strip().isprintable()):
            return "the token has invalid characters; use one from `orchestrator tokens create`"
        # Without the credentials, because instrumentation records each request's URL.
        self.url = self._url._replace(auth=None).url.rstrip("/")
        if not (self._url.auth or self._token.strip()):
            self.local = LocalServer(self._url)
        if isinstance(proxy := find_proxy(self._url), str):
            return proxy
        self.proxy = proxy
        return None

    @property
    def host(self) -> str:
        """For messages."""
        if self._find_private:
            return "the private server"
        return f"{self._url.netloc} through the proxy {self.proxy.netloc}" if self.proxy else f"{self._url.netloc}"

    @property
    def ledger_id(self) -> str | None:
        """Once the server has told it."""
        return self.ledger_ids.get(private.place if (private := self.private) else self.url)

    def circle(self, ledger: str) -> str:
        """What the workers share that can report each other's deaths. A token can report only its own workers."""
        credentials = self.authorization if self._url.auth else self._token.strip()
        return Secret(f"{ledger} {credentials}" if credentials else ledger)

    @property
    def authorization(self) -> str | None:
        if self._url.auth:
            return Secret(self._url.basic_credentials)
        return Secret(f"Bearer {self._token.strip()}") if self._token.strip() else None
