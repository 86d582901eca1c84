"""Puts values into the envelope that all of Acta's clients share, and takes them out."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NoReturn
from weakref import WeakSet

from .._items.options import NewItem
from .._model.errors import ActaError, MissingKey, TooLarge, Undecryptable
from .._model.json import MAX_VALUE_BYTES, encode, snapshot
from .secrets import holds_secret, reveal

if TYPE_CHECKING:
    from .keys import Key

KEYS_VARIABLE = "ACTA_ENCRYPTION_KEYS"
READABLE_VARIABLE = "ACTA_ENCRYPTION_READABLE"

_MEMBER = "acta.encrypted"
_FORM = re.compile(r"([0-9]+\.[0-9a-f]{16})\.([^.]*)")
_EMPTY_ENVELOPE_BYTES = len(encode({_MEMBER: ""}))

_keys_in_use: WeakSet[Key] = WeakSet()


class Cipher:
    """Every client has one. Without keys it encrypts nothing, but still tells an envelope from a value.

    `is_default` says that it lacks keys only because the environment had none.
    """

    def __init__(self, keys: Sequence[Key] = (), readable: Sequence[str] = (), *, is_default: bool = False) -> None:
        if isinstance(readable, str):
            raise TypeError("readable must be a list, such as ['/tenant']")
        self.encrypts = bool(keys)
        # When a robot may next warn of a missing key.
        self.next_warning = 0.0
        self._keys = keys
        self._is_default = is_default
        self._readable = {pointer: _parse_pointer(index, pointer) for index, pointer in enumerate(readable)}
        _keys_in_use.update(keys)

    def encrypt(self, value: Any, scope: str, *, is_payload: bool = False) -> Any:
        """Return the JSON to send, which shares nothing with `value`."""
        if not self.encrypts:
            return snapshot(value)
        key, plain = self._keys[0], self._plain_text(value)
        text = f"{key.header}.{key.encrypt(plain, scope)}"
        envelope, size = {_MEMBER: text}, _EMPTY_ENVELOPE_BYTES + len(text)
        if is_payload and self._readable:
            self.refuse_readable_secrets(value)
            payload = json.loads(plain)
            for path in self._readable.values():
                _copy(path, payload, envelope)
            size = len(encode(envelope))
        if size > MAX_VALUE_BYTES:
            raise TooLarge(
                f"the value has {size} bytes after encryption, which adds a third; up to {MAX_VALUE_BYTES} are allowed"
            )
        return envelope

    def encrypt_items(self, items: list[NewItem]) -> list[NewItem]:
        """Encrypt even an absent payload, or a worker without the key would run the job and store plain results."""
        if not self.encrypts:
            self.refuse_late_keys()
            return items
        return [{**item, "payload": self.encrypt(item.get("payload"), "", is_payload=True)} for item in items]

    def decrypt(self, value: Any) -> Any:
        """Raises Undecryptable. A value that is no envelope passes unchanged."""
        return self._open(value)[1] if is_envelope(value) else value

    def decrypt_job(self, raw: dict[str, Any]) -> dict[str, Any]:
        """Decrypt the payload and the output in place, if possible. The status must be readable without the key."""
        for name in ("payload", "output"):
            if is_envelope(raw.get(name)):
                with suppress(Undecryptable):
                    raw[name] = self.decrypt(raw[name])
        return raw

    def disguise(self, digest: str) -> str:
        """A value's plain digest would let anyone who reads it test guesses at the value."""
        return self._keys[0].encrypt(b"", scope=digest) if self.encrypts else digest

    def refuse_late_keys(self) -> None:
        """An application may load its `.env` file after the import that creates its client."""
        if not self.encrypts and self._is_default and KEYS_VARIABLE in os.environ:
            raise ActaError(
                f"{KEYS_VARIABLE} was set after this client was created, so it would store plain text; set the "
                "variable first, or create the client with encrypt=False"
            )

    def refuse_readable_secrets(self, payload: Any) -> None:
        for pointer, path in self._readable.items():
            if holds_secret(payload, path):
                raise ValueError(f"{pointer} holds a secret, which would be stored in plain text; narrow `readable`")

    def require_key_of(self, other: Cipher, what: str) -> None:
        """Refuse a cipher with another key, which would be ignored: a worker writes with its own client's key."""
        if other.encrypts and not (self.encrypts and self._keys[0].header == other._keys[0].header):
            raise ValueError(f"{what} has an Encryption that the worker's client lacks; give it to that client")

    def _find_key(self, header: str) -> Key | None:
        return next((key for key in self._keys if key.header == header), None)

    def _plain_text(self, value: Any) -> bytes:
        if is_envelope(value):
            return self._open(value)[0]
        with suppress(TypeError, ValueError):  # Most values have no secret, and are spared the search.
            return encode(value)
        return encode(reveal(value))

    def _open(self, envelope: dict[str, Any]) -> tuple[bytes, Any]:
        """Return the JSON text and its value."""
        copies = dict(envelope)
        text = copies.pop(_MEMBER)
        if not isinstance(text, str) or not (form := _FORM.fullmatch(text)):
            raise Undecryptable("an encrypted value is damaged: its envelope is malformed")
        header, data = form.groups()
        if not (key := self._find_key(header)):
            raise _missing_key(*header.split("."))
        try:
            plain = key.decrypt(data)
            value = _DECODER.decode(plain.decode())
        except (ValueError, RecursionError):
            raise Undecryptable("an encrypted value is damaged: its data has been changed, or is not JSON") from None
        if copies and not _is_contained(copies, value):
            raise Undecryptable("an encrypted value is damaged: a readable field differs from the encrypted one")
        return plain, value


class AnyKeyReader(Cipher):
    """For the test kit, which reads what any client of this process has encrypted."""

    def __init__(self, writer: Cipher) -> None:
        super().__init__(writer._keys, list(writer._readable))

    def _find_key(self, header: str) -> Key | None:
        return next((key for key in _keys_in_use if key.header == header), None)


def is_envelope(value: object) -> bool:
    return isinstance(value, dict) and _MEMBER in value


def _missing_key(version: str, key_id: str) -> MissingKey:
    if version != "1":
        return MissingKey(f"a value with the key {key_id} has an envelope of version {version}; upgrade acta-client")
    return MissingKey(
        f"the encryption key {key_id} is missing; add it to {KEYS_VARIABLE}, or to the client's acta.Encryption"
    )


def _parse_pointer(index: int, pointer: str) -> list[str]:
    if not isinstance(pointer, str) or not pointer.startswith("/") or pointer.split("/")[1] == _MEMBER:
        raise ValueError(f"readable[{index}] must be a JSON pointer such as /tenant, and not start at /{_MEMBER}")
    return [name.replace("~1", "/").replace("~0", "~") for name in pointer.split("/")[1:]]


def _copy(path: list[str], source: Any, target: dict[str, Any]) -> None:
    for name in path:
        if not isinstance(source, dict) or name not in source:
            return
        source = source[name]
    for name in path[:-1]:
        target = target.setdefault(name, {})
    target[path[-1]] = source


def _is_contained(copy: Any, value: Any) -> bool:
    """Whether a readable copy matches the decrypted value. `==` alone would take true for 1."""
    if isinstance(copy, dict) and isinstance(value, dict):
        return all(name in value and _is_contained(inner, value[name]) for name, inner in copy.items())
    if isinstance(copy, list):
        return copy == value and all(map(_is_contained, copy, value))
    return bool(copy == value) and isinstance(copy, bool) == isinstance(value, bool)


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_DECODER = json.JSONDecoder(parse_constant=_refuse_constant)
