"""JSON for a value of a declared type, which is checked to read back as that value."""

import dataclasses
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any

from .json import encode, is_model, is_secret, model_fields, snapshot

_SEQUENCES = (list, tuple, deque)


class Codec:
    """The type is wrapped in a list, because pydantic takes no settings for a bare model or dataclass."""

    def __init__(self, annotation: Any) -> None:
        # Programs without tasks and models are spared the time of this import.
        from pydantic import TypeAdapter

        self._adapter: TypeAdapter[Any] = TypeAdapter(
            list[annotation], config={"ser_json_bytes": "base64", "val_json_bytes": "base64"}
        )

    def validate(self, value: Any) -> Any:
        return self._adapter.validate_python([value])[0]

    def load(self, saved: Any) -> Any:
        return self._adapter.validate_json(encode([saved]))[0]

    def dump(self, value: Any) -> Any:
        """Raises ValueError if no form of the value reads back unchanged."""
        try:
            dumped = self._adapter.dump_python([value], mode="json", by_alias=True, round_trip=True, warnings=False)
            return self._verify(value, dumped[0])
        except ValueError:
            for bytes_mode in ("base64", "utf8"):  # A model has its own setting.
                with suppress(ValueError):
                    return self._verify(value, _as_input(value, bytes_mode))
            raise

    def _verify(self, value: Any, dumped: Any) -> Any:
        saved = snapshot(dumped)
        require_same(value, self.load(saved))
        return saved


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


def require_same(value: Any, copy: Any) -> None:
    for place, was, now in _differences(value, copy, ()):
        what = f"the {type(was).__name__} at {'.'.join(map(str, place))}" if place else f"this {type(was).__name__}"
        how = "with another value" if type(was) is type(now) else f"as {type(now).__name__}"
        raise ValueError(f"{what} would be read back {how}; declare its exact type, or convert it first")


def _differences(value: Any, copy: Any, place: tuple[Any, ...]) -> Iterator[tuple[tuple[Any, ...], Any, Any]]:
    """Not `==` alone, which compares a model's private attributes, and which a dataclass may lack."""
    parts, copied = parts_of(value), parts_of(copy)
    if parts is None or copied is None:
        if not _is_equal(value, copy):
            yield place, value, copy
    elif _shape(value) is not _shape(copy) or parts.keys() != copied.keys():
        yield place, value, copy
    else:
        for key, part in parts.items():
            yield from _differences(part, copied[key], (*place, key))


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


def _shape(value: Any) -> type:
    if isinstance(value, (Mapping, *_SEQUENCES)):
        return dict if isinstance(value, Mapping) else list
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
