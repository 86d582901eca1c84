"""Finds the secret of this user's own `orchestrator serve`, for a client without a token."""

import os

from .._model.request import ConnectError
from .._runtime.signs import folders, is_listening, is_private
from .launcher import Address
from .private import SHORTAGES
from .urls import SecretUrl, loopback_ips


class LocalServer:
    """The servers that a URL may name on this machine. For another machine's URL there are none."""

    def __init__(self, url: SecretUrl) -> None:
        self.hostname = url.bare_host
        # By the name of its sign. The URL has the IP, because `localhost` may also lead to another user's listener.
        self._urls: dict[str, str] = {}
        for ip in loopback_ips(url.bare_host):
            name = f"server-{ip}-{url.known_port}".replace(".", "-").replace(":", "-")
            self._urls[name] = url._replace(host=f"[{ip}]" if ip.version == 6 else str(ip)).url.rstrip("/")

    def address(self) -> Address | None:
        """Ask before each request. Once the server has ended, any user's program may take its port."""
        for name, url in self._urls.items():
            for folder in folders():
                if secret := _live_secret(folder, name):
                    return Address(url, secret)
        return None


def _live_secret(folder: str, name: str) -> str | None:
    sign = f"{folder}/{name}"
    try:
        if os.access(sign, os.F_OK) and is_private(folder) and is_listening(sign):
            with open(f"{sign}.secret", "rb", buffering=0) as file:
                return file.read().decode("ascii", "ignore").strip()
    except OSError as error:
        if error.errno in SHORTAGES:  # Without the secret, the request would be refused for good.
            raise ConnectError(f"its secret could not be read: {error}") from None
    return None
