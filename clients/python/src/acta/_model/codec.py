"""JSON for a value of a declared type, which is checked to read back as that value."""

import dataclasses
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any

from .json import encode, is_model, is_secret, model_fields, snapshot

_SEQUENCES = (list, tuple, deque)


class Changed(ValueError):
    """A part of a value would be read back as something else. It keeps neither, because they may be confidential."""

    def __init__(self, place: tuple[Any, ...], was: Any, now: Any) -> None:
        self._kind = type(was).__name__
        self._place = ".".join(map(str, place))
        self._how = f"as {type(now).__name__}"
        if type(was) is type(now):
            self._how = "with other keys" if isinstance(was, Mapping) else "with another value"
        super().__init__(f"{self.describe()}; declare its exact type, or convert it first")

    def describe(self, *, is_encrypted: bool = False) -> str:
        """An encrypted value's place is left out, because it may be a dict's key."""
        what = f"the {self._kind} at {self._place}" if self._place else f"this {self._kind}"
        return f"{f'its {self._kind}' if is_encrypted else what} would be read back {self._how}"


class Codec:
    """The type is wrapped in a list, because pydantic takes no settings for a bare model or dataclass."""

    def __init__(self, annotation: Any) -> None:
        # Programs without tasks and models are spared the time of this import.
        from pydantic import TypeAdapter

        self._adapter: TypeAdapter[Any] = TypeAdapter(
            list[annotation], config={"ser_json_bytes": "base64", "val_json_bytes": "base64"}
        )
        self._has_undeclared_part = _accepts_any(self._adapter.core_schema)

    def validate(self, value: Any) -> Any:
        return self._adapter.validate_python([value])[0]

    def load(self, saved: Any) -> Any:
        return self._adapter.validate_json(encode([saved]))[0]

    def dump(self, value: Any, *, keeps_tuples: bool = False) -> Any:
        """Raises ValueError if no form of the value reads back unchanged.

        A list counts as the same as a tuple, unless `keeps_tuples` is set and the type leaves a part undeclared. So a
        `Sequence[int]` always takes a tuple.
        """
        keeps_tuples = keeps_tuples and self._has_undeclared_part
        try:
            dumped = self._adapter.dump_python([value], mode="json", by_alias=True, round_trip=True, warnings=False)
            return self._verify(value, dumped[0], keeps_tuples)
        except ValueError:
            for bytes_mode in ("base64", "utf8"):  # A model has its own setting.
                with suppress(ValueError):
                    return self._verify(value, _as_input(value, bytes_mode), keeps_tuples)
            raise

    def _verify(self, value: Any, dumped: Any, keeps_tuples: bool) -> Any:
        saved = snapshot(dumped)
        require_same(value, self.load(saved), keeps_tuples)
        return saved


class AnyCodec:
    """The codec of a value without a declared type, whose reader gets the JSON as it is."""

    def validate(self, value: Any) -> Any:
        return value

    def load(self, saved: Any) -> Any:
        return saved

    def dump(self, value: Any, *, keeps_tuples: bool = False) -> Any:
        saved = snapshot(value)
        if saved != value:  # Most values are equal, and are spared the search.
            require_same(value, saved, keeps_tuples)
        return saved


def _accepts_any(schema: Any) -> bool:
    """Whether a part of a pydantic core schema takes every value, as the items of a bare `list` do."""
    if isinstance(schema, dict):
        return schema.get("type") == "any" or any(map(_accepts_any, schema.values()))
    return isinstance(schema, list | tuple) and any(map(_accepts_any, schema))


def describe(name: str, error: Any) -> str:
    """Name the place of each fault that a codec has found, without the values, which may be confidential."""
    if not hasattr(error, "errors"):
        return f"{name}: {error}"
    return "; ".join(f"{'.'.join(map(str, [name, *fault['loc'][1:]]))}: {fault['msg']}" for fault in error.errors())


def describe_encrypted(name: str, error: Any) -> str:
    """Name only the kind of each fault: a validator's message may quote a value, and a place may be a dict's key."""
    kinds = [type(error).__name__]
    if hasattr(error, "error_count"):
        kinds = [f"missing {each['loc'][-1]}" if each["type"] == "missing" else each["type"] for each in error.errors()]
    return f"{name}: {', '.join(dict.fromkeys(kinds))} (the value is encrypted, so details are left out)"


def require_same(value: Any, copy: Any, keeps_tuples: bool = False, place: tuple[Any, ...] = ()) -> None:
    """Not `==` alone, which compares a model's private attributes, and which a dataclass may lack."""
    parts, copied = parts_of(value), parts_of(copy)
    if parts is None or copied is None:
        if not _is_equal(value, copy):
            raise Changed(place, value, copy)
    elif _shape(value, keeps_tuples) is not _shape(copy, keeps_tuples) or parts.keys() != copied.keys():
        raise Changed(place, value, copy)
    else:
        for key, part in parts.items():
            require_same(part, copied[key], keeps_tuples, (*place, key))


def parts_of(value: Any) -> Mapping[Any, Any] | None:
    if isinstance(value, Mapping):
        return value
    if isinstance(value, _SEQUENCES):
        return dict(enumerate(value))
    if isinstance(value, type):
        return None
    if is_model(value):
        return model_fields(value)
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return None


def _shape(value: Any, keeps_tuples: bool) -> type:
    if isinstance(value, Mapping):
        return dict
    if isinstance(value, _SEQUENCES):
        return next(kind for kind in _SEQUENCES if isinstance(value, kind)) if keeps_tuples else list
    # `Page(...)` and `Page[int](...)` are the same model.
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _is_equal(value: Any, copy: Any) -> bool:
    if isinstance(value, datetime) and isinstance(copy, datetime):
        # In the hour that daylight saving repeats, `==` is false between different kinds of time zone.
        return value.isoformat() == copy.isoformat()
    with suppress(TypeError, ValueError):  # An array has no single answer.
        if isinstance(value, type) or any("__eq__" in vars(kind) for kind in type(value).__mro__[:-1]):
            return bool(value == copy)
    return type(value) is type(copy)


def _as_input(value: Any, bytes_mode: Any) -> Any:
    """What validation reads. Pydantic's own form is for display: it masks secrets, and renames and omits fields."""
    from pydantic_core import to_jsonable_python

    if is_secret(value):
        return _as_input(value.get_secret_value(), bytes_mode)
    if isinstance(value, (*_SEQUENCES, set, frozenset)):
        return [_as_input(inner, bytes_mode) for inner in value]
    if getattr(value, "__pydantic_root_model__", False):
        return _as_input(value.root, bytes_mode)
    if (parts := parts_of(value)) is None:
        return to_jsonable_python(value, bytes_mode=bytes_mode)
    declared = declared_fields(value)
    result: dict[Any, Any] = {}
    for name, part in parts.items():
        field = declared.get(name)
        if field and part is field.default:  # A default need not be valid, as in `count: int = None`.
            continue
        *path, last = input_path(field.validation_alias or field.alias or name) if field else [name]
        inner = result
        for key in path:
            inner = inner.setdefault(key, {})
        inner[last] = _as_input(part, bytes_mode)
    return result


def declared_fields(value: Any) -> Any:
    return type(value).model_fields if is_model(value) else getattr(value, "__pydantic_fields__", {})


def input_path(alias: Any) -> list[Any]:
    alias = getattr(alias, "choices", [alias])[0]
    return list(getattr(alias, "path", [alias]))
