"""One encryption key. Only this module needs the `cryptography` package."""

import base64
import re
from typing import Any

from .._runtime.openssl import between_forks

try:
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.hmac import HMAC
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF
except ImportError as error:
    raise ImportError("encryption needs the package `cryptography`; install acta-client[encryption]") from error

_NONCE_BYTES = 12


class Key:
    def __init__(self, secret: bytes) -> None:
        derived = HKDF(SHA256(), length=72, salt=None, info=b"acta.encrypted 1").derive(secret)
        self._secret = secret
        self._cipher = AESGCM(derived[:32])
        self._nonces = HMAC(derived[32:64], SHA256())
        # The envelope's version and the key's id.
        self.header = f"1.{derived[64:].hex()}"

    def __reduce__(self) -> tuple[Any, ...]:
        return Key, (self._secret,)

    def encrypt(self, plain: bytes, scope: str) -> str:
        nonce = between_forks(self._nonce, plain, scope)
        encrypted = between_forks(self._cipher.encrypt, nonce, plain, self.header.encode())
        return base64.b64encode(nonce + encrypted).decode()

    def decrypt(self, text: str) -> bytes:
        """Raises ValueError if the text has been changed."""
        data = base64.b64decode(text, validate=True)
        try:
            return between_forks(self._cipher.decrypt, data[:_NONCE_BYTES], data[_NONCE_BYTES:], self.header.encode())
        except InvalidTag:
            raise ValueError("the tag does not match") from None

    def _nonce(self, plain: bytes, scope: str) -> bytes:
        """Derived from the value, so that the ledger still recognises duplicates and repeats."""
        digest = self._nonces.copy()
        digest.update(scope.encode() + b"\0" + plain)
        return digest.finalize()[:_NONCE_BYTES]


def parse_keys(text: object) -> list[Key] | str:
    """Return the keys, or what is wrong with them. An exception would carry them in its frame's variables."""
    if not isinstance(text, str) or not (words := text.replace(",", " ").split()):
        return "encryption needs a string of one or more keys, separated by commas"
    for position, word in enumerate(words, 1):
        if not re.fullmatch(r"[A-Za-z0-9+/]{43}=", word):
            return f"encryption key {position} is not 32 bytes in base64"
    return [between_forks(Key, base64.b64decode(word)) for word in words]
