"""The CA certificates that new connections trust."""

import os
import ssl
from pathlib import Path

import certifi

from .._runtime.logger import logger
from .._runtime.openssl import Context, between_forks

Verify = ssl.SSLContext | bool | str | os.PathLike[str]


class Trust:
    """Verifies each connection against what some CA files and folders hold at that time."""

    def __init__(self, verify: Verify) -> None:
        """Read the environment and resolve relative paths now, since both may change before the next connection."""
        self._verify = verify
        self._has_defaults = verify is True and not (os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR"))
        paths = [verify] if isinstance(verify, str | os.PathLike) else _named_paths() if verify is True else []
        self._paths = [Path(path).absolute() for path in paths]
        self._loaded = self._read(), verify if isinstance(verify, ssl.SSLContext) else between_forks(self._load)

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
        """A context cannot forget a certificate, so each change gets a new one."""
        context = Context(ssl.PROTOCOL_TLS_CLIENT)
        if not self._verify:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if self._has_defaults:
            context.load_verify_locations(certifi.where())
            context.load_default_certs()
        for path in self._paths:
            try:
                context.load_verify_locations(*((None, path) if path.is_dir() else (path, None)))
            except ssl.SSLError as error:
                raise ssl.SSLError(error.errno, f"{path} must hold PEM certificates ({error.reason})") from None
        # As in curl, any certificate may end a chain, and a CA from `openssl req -x509` needs no key usage.
        context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
        return context


def _named_paths() -> list[str]:
    file, folders, bundle = (os.environ.get(name, "") for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", "CURL_CA_BUNDLE"))
    paths = [file] if file else []
    # curl would trust its bundle alone, but one that was set for other hosts must not lock out this server.
    for name, path in [("CURL_CA_BUNDLE", bundle), *(("SSL_CERT_DIR", path) for path in folders.split(os.pathsep))]:
        if os.path.exists(path):
            paths.append(path)
        elif path:
            logger.warning("%s names %s, which does not exist", name, path)
    return list(dict.fromkeys(paths))


def _stamps(folder: Path) -> dict[Path, int]:
    return {entry: entry.stat().st_ctime_ns for entry in folder.glob("*.[0-9]") if entry.exists()}
