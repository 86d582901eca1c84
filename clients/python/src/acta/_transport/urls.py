"""The URL of a server or a proxy, which may have a password."""

from base64 import b64encode
from urllib.parse import unquote_to_bytes

from urllib3.util import Url, parse_url


class SecretUrl(Url):
    """Error reporters print a frame's variables."""

    def __repr__(self) -> str:
        return "<Url>"

    @classmethod
    def parse(cls, text: object) -> "SecretUrl":
        """Without a scheme or a host if it is invalid."""
        try:
            return cls(*parse_url(text)) if isinstance(text, str) else cls()
        except ValueError:
            return cls()

    @property
    def bare_host(self) -> str:
        return (self.host or "").strip("[]")

    @property
    def known_port(self) -> int:
        return self.port or (443 if self.scheme == "https" else 80)

    @property
    def basic_credentials(self) -> str:
        user, _, password = (self.auth or "").partition(":")
        return "Basic " + b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
