"""The CA certificates that new connections trust."""

import logging
import os
import ssl
from pathlib import Path
from typing import Any

Verify = ssl.SSLContext | bool | str | os.PathLike[str]

logger = logging.getLogger("acta")


def resolve(verify: Verify) -> ssl.SSLContext | bool | Path:
    """Apply the environment and the working directory, which may change before the next connection."""
    if verify is True:
        verify = os.environ.get("SSL_CERT_FILE") or True
    return Path(verify).absolute() if isinstance(verify, str | os.PathLike) else verify


class ReloadingContext(ssl.SSLContext):
    """Verifies each connection against what a CA file or folder holds at that time.

    A context cannot forget a certificate, so this one hands its connections to another, which it replaces.
    """

    def __new__(cls, path: Path) -> "ReloadingContext":
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, path: Path) -> None:
        self._path = path
        self._loaded = self._load()

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return self._current().wrap_socket(*args, **options)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return self._current().wrap_bio(*args, **options)

    def _current(self) -> ssl.SSLContext:
        try:
            if self._path.is_dir() or self._path.read_bytes() != self._loaded[0]:
                self._loaded = self._load()
        except OSError as error:  # The file may be missing or half written while it is replaced.
            logger.warning("cannot load %s, so its previous certificates stay in use: %s", self._path, error)
        return self._loaded[1]

    def _load(self) -> tuple[bytes | None, ssl.SSLContext]:
        if self._path.is_dir():
            return None, ssl.create_default_context(capath=self._path)
        return self._path.read_bytes(), ssl.create_default_context(cafile=self._path)
