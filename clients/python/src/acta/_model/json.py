"""JSON for payloads, outputs and requests."""

import dataclasses
import json
import re
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

UNENCODABLE = (TypeError, ValueError, RecursionError)
"""What `encode` raises for a value that has no JSON form."""

MASK = "*" * 10
MAX_VALUE_BYTES = 1 << 20

# A key that may have been a number, a boolean or None, as `json` or pydantic writes it.
_CONVERTED_KEY = re.compile(r'"(?:[-0-9][0-9.e+-]*|true|false|null|None)":')


def is_model(value: object) -> bool:
    """Recognises a pydantic model, or its class, without importing pydantic."""
    return hasattr(value, "__pydantic_validator__") and hasattr(value, "model_dump")


def is_secret(value: object) -> bool:
    return hasattr(value, "get_secret_value") and not isinstance(value, type)


def model_fields(model: Any) -> dict[str, Any]:
    """The values of a model's fields, including excluded and extra ones."""
    declared = {name: value for name, value in vars(model).items() if name in type(model).model_fields}
    return {**declared, **(model.model_extra or {})}


def _dump_model(model: Any) -> Any:
    """The reader's type is unknown, so the model's own form applies. A masked secret would pass for the real one."""
    dumped = model.model_dump(mode="json", by_alias=True)
    if MASK in (shown := repr(dumped)) and _has_secret(model.model_dump()):
        raise ValueError(f"a {type(model).__name__} holds a secret, which would be stored as {MASK}; convert it first")
    if _CONVERTED_KEY.search(shown.replace("'", '"')):  # Most models are spared the second dump.
        require_distinct_keys_in(model)
    return dumped


def require_distinct_keys_in(model: Any) -> None:
    """`model_dump` drops one of two keys that are the same in JSON, but the model's text has both."""
    text = ""
    with suppress(ValueError):  # A lone surrogate.
        text = model.model_dump_json(warnings=False)
    _require_distinct_keys(text)


def _require_distinct_keys(text: str) -> None:
    keys = _CONVERTED_KEY.findall(text)
    if keys and len(set(keys)) < len(keys):  # Most values have no such key twice, and are spared the parsing.
        json.loads(text, object_pairs_hook=_dict_of)


def _dict_of(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    """The error does not name the key, which may be confidential."""
    if len(result := dict(pairs)) < len(pairs):
        raise ValueError('a dict has two keys that are the same in JSON, such as 1 and "1"; convert it first')
    return result


def _has_secret(value: Any) -> bool:
    if isinstance(value, dict):
        value = list(value.values())
    return any(map(_has_secret, value)) if isinstance(value, list | tuple | set | frozenset) else is_secret(value)


def simplify(value: Any) -> Any:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Decimal | UUID | PurePath):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, set | frozenset):
        # In a fixed order, so that a repeated request has the same body in every process.
        return sorted(value, key=encode)
    if not isinstance(value, type):
        if is_model(value):
            return _dump_model(value)
        if dataclasses.is_dataclass(value):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form; convert it first")


def is_plain(value: object) -> bool:
    return value is None or isinstance(value, str | int | float)


def _with_plain_keys(value: Any) -> Any:
    if is_plain(value):
        return value
    if isinstance(value, dict):
        keys = (key if is_plain(key) else simplify(key) for key in value)
        return _dict_of(list(zip(keys, map(_with_plain_keys, value.values()), strict=True)))
    if isinstance(value, list | tuple):
        return [_with_plain_keys(inner) for inner in value]
    return _with_plain_keys(simplify(value))


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify)


def encode(value: Any) -> bytes:
    try:
        text = _ENCODER.encode(value)
    except TypeError:  # The encoder does not apply `default` to keys.
        text = None
    text = text or _ENCODER.encode(_with_plain_keys(value))
    _require_distinct_keys(text)
    return text.encode(errors="backslashreplace")


def snapshot(value: Any) -> Any:
    """Copy a value as it will be read back."""
    kind = type(value)
    if value is None or kind is bool or (kind is str and value.isascii()) or (kind is int and abs(value) < 1 << 64):
        return value
    return json.loads(encode(value).decode())
