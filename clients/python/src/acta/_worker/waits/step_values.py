"""The saved form of a step's result, which keeps the types that JSON lacks.

Such a value becomes `{"acta.type": KIND, "value": ...}`. Plain JSON stays as it is, so other languages can read it.
"""

import base64
import dataclasses
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from pathlib import Path
from typing import Any
from uuid import UUID

from ..._encryption.secrets import reveal
from ..._model.codec import Codec, require_same
from ..._model.errors import ActaError
from ..._model.json import encode, is_model, is_plain, is_secret, model_fields, snapshot
from .saved_sets import SavedFrozenset, SavedSet

TAG = "acta.type"
_MICROSECOND = timedelta(microseconds=1)

# A datetime is also a date, so it comes first.
_KINDS: dict[str, tuple[type, Callable[[Any], Any], Callable[[Any], Any]]] = {
    "datetime": (datetime, datetime.isoformat, datetime.fromisoformat),
    "date": (date, date.isoformat, date.fromisoformat),
    "time": (time, time.isoformat, time.fromisoformat),
    "timedelta": (timedelta, lambda value: value // _MICROSECOND, lambda saved: saved * _MICROSECOND),
    "decimal": (Decimal, str, Decimal),
    "uuid": (UUID, str, UUID),
    "path": (Path, str, Path),
    "bytes": (bytes, lambda value: base64.b64encode(value).decode(), base64.b64decode),
    "set": (set, lambda value: [_freeze(inner) for inner in value], lambda saved: SavedSet(map(_thaw_key, saved))),
    "frozenset": (
        frozenset,
        lambda value: [_freeze(inner) for inner in value],
        lambda saved: SavedFrozenset(map(_thaw_key, saved)),
    ),
    "dict": (
        dict,
        lambda value: [[_freeze(key), _freeze(inner)] for key, inner in value.items()],
        lambda saved: {_thaw_key(key): thaw(inner) for key, inner in saved},
    ),
}

# The name under which each of these modules' classes is saved. Stored steps hold these names, so they never change.
_SAVED_MODULES = {
    "__mp_main__": "__main__",  # A spawned process imports the main module under another name.
    "acta._attachments.attachment": "acta._attachment",
    "acta._model.job": "acta._job",
    "acta._model.remainder": "acta._remainder",
    "acta._model.workflow": "acta._workflow",
    "acta._producing.schedule": "acta._schedule",
}

# The class that was saved last under each name. A reloaded module or a function can define several with one name.
registered: dict[str, type] = {}


def freeze(value: Any, *, encrypts: bool = False) -> Any:
    """A copy that can be saved. It may hold an undeclared secret only if it is about to be encrypted."""
    frozen = _freeze(value)
    return snapshot(reveal(frozen) if encrypts else frozen)


def _freeze(value: Any) -> Any:
    if isinstance(value, Enum):
        return _freeze_instance(value, _freeze(value.value))
    if is_plain(value):
        return value
    if isinstance(value, list | tuple):
        return [_freeze(inner) for inner in value]
    if isinstance(value, dict) and TAG not in value and all(map(is_plain, value)):
        return {key: _freeze(inner) for key, inner in value.items()}
    for kind, (of, save, _) in _KINDS.items():
        if isinstance(value, of):
            return {TAG: kind, "value": save(value)}
    if is_secret(value) and isinstance(content := value.get_secret_value(), str | bytes):
        # Still wrapped, so that only encryption can store it.
        return {TAG: "secret" if isinstance(content, str) else "secret-bytes", "value": value}
    if not isinstance(value, type):
        if is_model(value):
            return _freeze_model(value)
        if dataclasses.is_dataclass(value):
            fields = {field.name: _freeze(getattr(value, field.name)) for field in dataclasses.fields(value)}
            return _freeze_instance(value, fields)
    raise TypeError(f"a value of type {type(value).__name__} has no JSON form; convert it first")


def thaw(saved: Any) -> Any:
    if isinstance(saved, list):
        return [thaw(inner) for inner in saved]
    if not isinstance(saved, dict):
        return saved
    kind = saved.get(TAG)
    if kind == "instance":
        return _thaw_instance(saved["class"], saved["value"])
    if kind == "model":
        return _thaw_model(saved)
    if kind in ("secret", "secret-bytes"):
        from pydantic import SecretBytes, SecretStr

        return SecretStr(saved["value"]) if kind == "secret" else SecretBytes(base64.urlsafe_b64decode(saved["value"]))
    if isinstance(kind, str) and kind in _KINDS:
        return _KINDS[kind][2](saved["value"])
    return {key: thaw(inner) for key, inner in saved.items()}


def _thaw_key(saved: Any) -> Any:
    """A tuple comes back as a list, except where it must be hashable."""
    return tuple(map(_thaw_key, saved)) if isinstance(saved, list) else thaw(saved)


def class_name(kind: type) -> str:
    return f"{_SAVED_MODULES.get(kind.__module__, kind.__module__)}:{kind.__qualname__}"


def register(kind: type) -> str:
    """Return the name under which to save a class."""
    registered[name := class_name(kind)] = kind
    return name


def _freeze_instance(value: object, state: Any) -> dict[str, Any]:
    return {TAG: "instance", "class": register(type(value)), "value": state}


def _freeze_model(model: Any) -> dict[str, Any]:
    """As the model's own JSON if that reads back unchanged, and otherwise field by field."""
    with suppress(ValueError):
        dumped = model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False)
        saved = _freeze_instance(model, dumped)
        require_same(model, thaw(snapshot(saved)))
        return saved
    kind: Any = type(model)
    typed, others = {}, {}
    for name, value in model_fields(model).items():
        try:
            typed[name] = _field_codec(kind, name).dump(value)
        except Exception:  # It is an extra field, or its type does not describe the value.
            others[name] = _freeze(value)
    saved = {**_freeze_instance(model, others), TAG: "model", "typed": typed}
    require_same(model, thaw(snapshot(reveal(saved))))
    return saved


def _thaw_model(saved: dict[str, Any]) -> Any:
    kind = class_named(saved["class"])
    if not is_model(kind):
        raise ActaError(f"a step was saved as the model {saved['class']}, which is no longer one; restart the job")
    values = {name: thaw(value) for name, value in saved["value"].items()}
    for name, field in kind.model_fields.items():
        if name in saved["typed"]:
            values[name] = _field_codec(kind, name).load(saved["typed"][name])
        elif name not in values and field.is_required():
            raise _missing_field(saved["class"], name)
    # Skip the validators, because the fields were saved after validation.
    return kind.model_construct(**values)


@lru_cache(maxsize=1024)
def _field_codec(kind: Any, name: str) -> Codec:
    return Codec(kind.model_fields[name].annotation)


def _missing_field(class_name: str, field: str) -> ActaError:
    return ActaError(f"a step was saved before {class_name} had the field {field}; give that field a default")


def class_named(name: str) -> Any:
    return registered.get(name) or registered.setdefault(name, _find_class(name))


def _thaw_instance(name: str, state: Any) -> Any:
    kind = class_named(name)
    if issubclass(kind, Enum):
        return kind(_thaw_key(state))
    if is_model(kind):
        return kind.model_validate_json(encode(state))
    # Not through the constructor: the fields are saved as `__post_init__` left them.
    instance = object.__new__(kind)
    for field in dataclasses.fields(kind):
        if field.name in state:
            value = thaw(state[field.name])
        elif field.default is not dataclasses.MISSING:
            value = field.default
        elif field.default_factory is not dataclasses.MISSING:
            value = field.default_factory()
        else:
            raise _missing_field(name, field.name)
        object.__setattr__(instance, field.name, value)
    return instance


def subclasses(root: type) -> Iterator[type]:
    pending = [root]
    while pending:
        yield (kind := pending.pop())
        # A class with several bases is visited through one of them.
        children: list[type] = type.__subclasses__(kind)
        pending.extend(child for child in children if child.__base__ is kind)


def _find_class(name: str) -> type:
    """Search the classes that exist. Saved data never chooses a module to import, or code other than a data class's."""
    for kind in subclasses(object):
        is_named = name.endswith(f":{kind.__qualname__}") and class_name(kind) == name
        if is_named and (issubclass(kind, Enum | tuple) or is_model(kind) or dataclasses.is_dataclass(kind)):
            return kind
    raise ActaError(f"a step was saved as {name}, which this worker has not imported; import it, or restart the job")
