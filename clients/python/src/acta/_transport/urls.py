"""The URL of a server or a proxy, which may have a password."""

import ipaddress
from base64 import b64encode
from urllib.parse import unquote_to_bytes

from urllib3.util import Url, parse_url


class Secret(str):
    def __repr__(self) -> str:
        return "<Secret>"


class SecretUrl(Url):
    """Error reporters print a frame's variables, and some also the members of a tuple."""

    def __repr__(self) -> str:
        return "<Url>"

    @classmethod
    def parse(cls, text: object) -> "SecretUrl":
        """Without a scheme or a host if it is invalid."""
        try:
            parts = parse_url(text) if isinstance(text, str) else Url()
        except ValueError:
            return cls()
        return cls._make(Secret(part) if isinstance(part, str) else part for part in parts)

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


def loopback_ips(host: str) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    if host.rstrip(".") == "localhost":
        return [ipaddress.ip_address("127.0.0.1"), ipaddress.ip_address("::1")]
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return []
    ip = getattr(ip, "ipv4_mapped", None) or ip
    return [ip] if ip.is_loopback else []
