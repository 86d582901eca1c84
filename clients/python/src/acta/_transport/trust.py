"""The CA certificates that new connections trust."""

import os
import ssl
from functools import partial
from pathlib import Path
from typing import Any

import httpx

from .._runtime.logger import logger
from .._runtime.openssl import Buffered, Socket, between_forks

Verify = ssl.SSLContext | bool | str | os.PathLike[str]


def create_context(verify: Verify) -> ssl.SSLContext:
    """Read the environment and resolve relative paths now, since both may change before the next connection."""
    if isinstance(verify, str | os.PathLike):
        return ReloadingContext([Path(verify).absolute()], has_defaults=False)
    if verify is False:
        return ReloadingContext([], has_defaults=False, verifies=False)
    if verify is not True:
        return httpx.create_ssl_context(verify)
    file, folders, bundle = (os.environ.get(name, "") for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", "CURL_CA_BUNDLE"))
    paths = [file] if file else []
    # curl would trust its bundle alone, but one that was set for other hosts must not lock out this server.
    for name, path in [("CURL_CA_BUNDLE", bundle), *(("SSL_CERT_DIR", path) for path in folders.split(os.pathsep))]:
        if os.path.exists(path):
            paths.append(path)
        elif path:
            logger.warning("%s names %s, which does not exist", name, path)
    return ReloadingContext([Path(path).absolute() for path in dict.fromkeys(paths)], not (file or folders))


class ReloadingContext(ssl.SSLContext):
    """Verifies each connection against what some CA files and folders hold at that time.

    A context cannot forget a certificate, so this one hands its connections to another, which it replaces.
    """

    def __new__(cls, paths: list[Path], has_defaults: bool, verifies: bool = True) -> "ReloadingContext":
        context: ReloadingContext = between_forks(super().__new__, cls, ssl.PROTOCOL_TLS_CLIENT)
        return context

    def __init__(self, paths: list[Path], has_defaults: bool, verifies: bool = True) -> None:
        self._paths = paths
        self._has_defaults = has_defaults
        self._verifies = verifies
        self._loaded = self._read(), between_forks(self._load)

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return between_forks(self.current().wrap_socket, *args, **options)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return self.current().wrap_bio(*args, **options)

    def current(self) -> ssl.SSLContext:
        """The context for a new connection. This reads files."""
        try:
            if (contents := self._read()) != self._loaded[0]:
                self._loaded = contents, between_forks(self._load)
        except OSError as error:  # A file may be missing or half written while it is replaced.
            logger.warning("the previous certificates stay in use: %s", error)
        return self._loaded[1]

    def _read(self) -> list[object]:
        """A value that changes with the certificates. A folder's entries are usually links, which `stat` follows."""
        return [_stamps(path) if path.is_dir() else path.read_bytes() for path in self._paths]

    def _load(self) -> ssl.SSLContext:
        if not self._verifies:
            context = httpx.create_ssl_context(verify=False)
        elif self._has_defaults:
            context = httpx.create_ssl_context(trust_env=False)
            context.load_default_certs()
        else:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        for path in self._paths:
            try:
                context.load_verify_locations(*((None, path) if path.is_dir() else (path, None)))
            except ssl.SSLError as error:
                raise ssl.SSLError(error.errno, f"{path} must hold PEM certificates ({error.reason})") from None
        # As in curl, any certificate may end a chain, and a CA from `openssl req -x509` needs no key usage.
        context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
        context.sslsocket_class, context.sslobject_class = Socket, Buffered
        # Not by a subclass, whose `wrap_bio` AnyIO would call in the application's thread pool.
        vars(context)["wrap_bio"] = partial(between_forks, context.wrap_bio)
        return context


def _stamps(folder: Path) -> dict[Path, int]:
    return {entry: entry.stat().st_ctime_ns for entry in folder.glob("*.[0-9]") if entry.exists()}
