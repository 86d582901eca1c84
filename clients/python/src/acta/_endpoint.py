"""The server's address and token, held so that no traceback shows them among its variables."""

import ipaddress
import os

import httpx

from ._version import __version__

DEFAULT_URL = "http://127.0.0.1:7878"


class Endpoint:
    """Creating one never raises, so that a caller can delete its arguments before `check` does."""

    def __init__(self, url: str | None, token: str | None) -> None:
        self.is_from_environment = not url
        self._url = url or os.environ.get("ACTA_URL") or DEFAULT_URL
        self._token = token or os.environ.get("ACTA_TOKEN") or ""

    def __repr__(self) -> str:
        return "<Endpoint>"

    def check(self) -> None:
        if fault := self._find_fault():
            raise ValueError(fault)

    def _find_fault(self) -> str | None:
        # Neither is quoted: the two are easily swapped.
        try:
            is_valid = self._url.startswith(("http://", "https://")) and bool(httpx.URL(self._url).host)
        except (httpx.InvalidURL, AttributeError, TypeError):
            is_valid = False
        if not is_valid:
            source = "ACTA_URL" if self.is_from_environment else "the server's URL"
            return f"{source} must start with http:// or https:// and name a host, as in {DEFAULT_URL}"
        if not (isinstance(self._token, str) and self._token.isascii() and self._token.strip().isprintable()):
            return "the token has invalid characters; use one from `orchestrator tokens create`"
        return None

    @property
    def url(self) -> str:
        return self._url.rstrip("/")

    @property
    def host(self) -> str:
        return httpx.URL(self._url).netloc.decode()

    @property
    def is_loopback(self) -> bool:
        host = httpx.URL(self._url).host.rstrip(".")
        try:
            return ipaddress.ip_address(host.removeprefix("::ffff:")).is_loopback
        except ValueError:
            return host == "localhost" or host.endswith(".localhost")

    def headers(self) -> httpx.Headers:
        """Their `repr` hides the token."""
        headers = httpx.Headers({"User-Agent": f"acta-python/{__version__}", "Content-Type": "application/json"})
        if self._token.strip():
            headers["Authorization"] = f"Bearer {self._token.strip()}"
        return headers
