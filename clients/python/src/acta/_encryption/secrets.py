"""Pydantic's secrets in a value that is about to be encrypted."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from .._model.codec import declared_fields, input_path, parts_of
from .._model.json import MASK, encode, is_model, is_plain, is_secret, require_distinct_keys_in, simplify, snapshot


def reveal(value: Any, bytes_mode: Any = "base64") -> Any:
    """A copy for `encode`, with the value of each secret in its place."""
    if is_plain(value):
        return value
    if is_secret(value):
        from pydantic_core import to_jsonable_python

        inner = value.get_secret_value()
        return to_jsonable_python(inner, bytes_mode=bytes_mode) if isinstance(inner, bytes) else reveal(inner)
    if isinstance(value, dict):
        return {key: reveal(inner, bytes_mode) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return [reveal(inner, bytes_mode) for inner in value]
    if isinstance(value, set | frozenset):
        return sorted(reveal(list(value), bytes_mode), key=encode)
    if is_model(type(value)):
        require_distinct_keys_in(value)
        dumped, kept = (value.model_dump(mode=mode, by_alias=True, warnings=False) for mode in ("json", "python"))
        return reveal(_unmask(dumped, kept), value.model_config.get("ser_json_bytes", "utf8"))
    return reveal(simplify(value))


def _unmask(dumped: Any, kept: Any) -> Any:
    """A model's JSON form, with the secrets from its Python form."""
    if MASK not in repr(dumped):
        return dumped
    if isinstance(dumped, dict) and isinstance(kept, dict):
        return {key: _unmask(dumped[key], inner) for key, inner in zip(dumped, kept.values(), strict=True)}
    if isinstance(dumped, list) and isinstance(kept, list | tuple):
        return [_unmask(*pair) for pair in zip(dumped, kept, strict=True)]
    return kept if holds_secret(kept) else dumped


def holds_secret(value: Any, path: Sequence[str] = ()) -> bool:
    """Whether the member at this path of the value's JSON form is a secret, has one or is part of one."""
    if is_secret(value):
        return True
    if is_plain(value):
        return False
    if getattr(value, "__pydantic_root_model__", False):
        return holds_secret(value.root, path)
    parts = parts_of(list(value) if isinstance(value, set | frozenset) else value) or {}
    for name, part in parts.items():
        for place in _places(value, name) if path else [[]]:
            is_on_path = place[: len(path)] == list(path[: len(place)])
            if is_on_path and holds_secret(part, path[len(place) :]):
                return True
    if is_model(type(value)):  # Its computed fields and serializers can put a secret elsewhere.
        with suppress(TypeError):  # A set of models has no Python form.
            return holds_secret(value.model_dump(by_alias=True, warnings=False), path)
    return False


def _places(value: Any, name: Any) -> list[list[str]]:
    """The paths at which a part of the value may be stored."""
    if field := declared_fields(value).get(name):
        return [input_path(alias) for alias in (name, field.serialization_alias, field.validation_alias) if alias]
    return [[name] if isinstance(name, str) else list(snapshot({name: None}))]
