"""What the saved form of a step's result leaves out, such as that a list was a tuple.

Release 0.5 and other languages read that form, so these facts go where they do not look: into a further member of a
tagged value, and for plain lists and objects into a note beside the step. They hold no key or item of the result.
"""

from __future__ import annotations

import dataclasses
import json
import sys
from collections import Counter, OrderedDict, defaultdict, namedtuple
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import datetime, time
from enum import Enum
from functools import lru_cache
from itertools import chain, groupby, repeat
from typing import Any
from zoneinfo import ZoneInfo

from ..._model.codec import parts_of
from ..._model.errors import ActaError
from ..._model.json import is_model, snapshot
from .saved_sets import SavedFrozenset, SavedSet
from .step_values import TAG, class_named, freeze, register, registered, thaw

Facts = dict[str, Any]

_SCALARS = frozenset({str, int, float, bool, type(None)})
_FACTORIES = {kind.__name__: kind for kind in (list, dict, set, tuple, int, float, str, bool, Counter)}
# The lookups that answer for a missing key without an error.
_LOOKUPS = ("get", "__contains__")
_KNOWN = (list, tuple, dict, Counter, OrderedDict, defaultdict)


def dump(result: Any, encrypts: bool) -> tuple[Any, Facts]:
    """The saved form of a result, and the facts for its note. Raises if the result would not come back alike."""
    if _is_json(result):
        return snapshot(result), {}
    saved = freeze(result, encrypts=encrypts)
    return saved, _annotate(result, saved)


def load(saved: Any, facts: Facts | None = None) -> Any:
    if isinstance(saved, list):
        saved = [load(inner) for inner in saved]
    elif isinstance(saved, dict) and TAG in saved:
        return _restore(thaw(saved), saved.get("types"))
    elif isinstance(saved, dict):
        saved = {key: load(inner) for key, inner in saved.items()}
    return _restore(saved, facts) if facts else saved


def _annotate(value: Any, saved: Any) -> Facts:
    """Add its facts to each tagged value, and return those of the rest."""
    if not (isinstance(saved, dict) and TAG in saved):
        return _compare(value, saved, _annotate)
    if facts := _describe(value, thaw(saved)):
        saved["types"] = facts
    return {}


def _describe(value: Any, copy: Any) -> Facts:
    return _compare(value, copy, _describe)


def _is_json(value: Any) -> bool:
    kind = type(value)
    if kind is dict:
        return TAG not in value and all(type(key) is str for key in value) and all(map(_is_json, value.values()))
    return all(map(_is_json, value)) if kind is list else kind in _SCALARS


def _compare(value: Any, copy: Any, inner: Callable[[Any, Any], Facts]) -> Facts:
    """How to make `value` from `copy`. `inner` does the same for a part. Raises TypeError if that cannot be done."""
    facts: Facts = {}
    if value is copy or (type(value) is type(copy) and type(copy) in _SCALARS):
        return facts
    if type(copy) in _SCALARS:
        # A key is saved as text, and one that is an enum as well as a number or a text without its class.
        facts = {"parse": isinstance(copy, str) and (value is None or isinstance(value, int | float))}
        facts["enum"] = isinstance(value, Enum) and register(type(value))
    elif isinstance(copy, Enum):
        return {}
    elif isinstance(value, datetime | time):
        facts = _zone(value)
    elif isinstance(value, dict) and isinstance(copy, dict):
        # A model may have put its keys in another order.
        keys = list(map({key: key for key in value}.get, copy) if value.keys() == copy.keys() else value)
        items = map(dict(value.items()).get, keys)
        facts = {"keys": _runs(map(inner, keys, copy)), "items": _runs(map(inner, items, copy.values()))}
        facts |= _container(value, copy)
    elif isinstance(value, list | tuple) and isinstance(copy, list | tuple):
        facts = {"items": _runs(map(inner, value, copy)), **_container(value, copy)}
    elif isinstance(copy, SavedSet | SavedFrozenset):
        facts = {"items": _runs(map(inner, value, copy))}
    elif is_model(type(copy)) or dataclasses.is_dataclass(copy):
        parts, copied = parts_of(value) or {}, parts_of(copy) or {}
        facts = {
            "fields": {name: own for name in copied if name in parts and (own := inner(parts[name], copied[name]))}
        }
        if is_model(type(copy)):
            facts["set"] = sorted(value.model_fields_set - copy.model_fields_set)
            facts["unset"] = sorted(copy.model_fields_set - value.model_fields_set)
    return {name: fact for name, fact in facts.items() if fact}


def _runs(facts: Iterable[Facts]) -> list[Any]:
    """Equal neighbours are counted, because the rows of a large result are usually alike."""
    runs = [[len(list(same)), each] for each, same in groupby(facts)]
    return runs if any(each for _, each in runs) else []


def _zone(value: datetime | time) -> Facts:
    if isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return {"zone": value.tzinfo.key, "fold": value.fold}
    if isinstance(value, datetime) and len({value.replace(month=month, day=1).utcoffset() for month in (1, 7)}) > 1:
        raise TypeError("a datetime would lose its zone's clock changes; use zoneinfo.ZoneInfo, or convert it to UTC")
    return {}


def _container(value: Any, copy: Any) -> Facts:
    """Another subclass becomes its base. A missing method or key raises, but a changed lookup would go unnoticed."""
    kind = type(value)
    if kind is type(copy):
        return {}
    base = next(each for each in kind.__mro__ if each in _KNOWN)
    if any(getattr(kind, name, None) != getattr(base, name, None) for name in _LOOKUPS):
        raise TypeError(f"a {kind.__name__} would come back as a {base.__name__}; convert it first")
    if base is tuple and hasattr(kind, "_fields"):
        return {"class": register(kind), "names": list(kind._fields)}
    if base is defaultdict:
        # Any other function is code. Without it, a missing key raises, and a program that only reads goes on working.
        return {"factory": next((name for name, each in _FACTORIES.items() if each is value.default_factory), None)}
    return {} if base is type(copy) else {"as": base.__name__}


def _restore(copy: Any, facts: Facts | None) -> Any:
    """Facts about a part that has another shape by now are ignored, as after a change to a model."""
    if not facts:
        return copy

    def each(parts: Iterable[Any], runs: str) -> Iterator[Any]:
        own = chain.from_iterable(repeat(fact, count) for count, fact in facts.get(runs, ()))
        return map(_restore, parts, chain(own, repeat(None)))

    if type(copy) in _SCALARS:
        copy = json.loads(copy) if "parse" in facts else copy
        return kind(copy) if "enum" in facts and issubclass(kind := class_named(facts["enum"]), Enum) else copy
    if isinstance(copy, datetime | time) and "zone" in facts:
        return copy.replace(tzinfo=ZoneInfo(facts["zone"]), fold=facts.get("fold", 0))
    if isinstance(copy, dict):
        items = dict(zip(each(copy, "keys"), each(copy.values(), "items"), strict=True))
        if "factory" in facts:
            return defaultdict(_FACTORIES[facts["factory"]], items)
        if isinstance(copy, defaultdict):
            return defaultdict(copy.default_factory, items)
        return _converted(copy, facts, (dict, Counter, OrderedDict), items)
    if isinstance(copy, list | tuple) and len(facts.get("names", ())) == len(copy) > 0:
        return tuple.__new__(_named_tuple(facts["class"], tuple(facts["names"])), each(copy, "items"))
    if isinstance(copy, list | tuple | SavedSet | SavedFrozenset):
        return _converted(copy, facts, (list, tuple), each(copy, "items"))
    parts = parts_of(copy) or {}
    for name in parts.keys() & facts.get("fields", {}).keys():
        part = _restore(parts[name], facts["fields"][name])
        if name in (extra := getattr(copy, "model_extra", None) or {}):
            extra[name] = part
        else:
            object.__setattr__(copy, name, part)
    if is_model(type(copy)):
        copy.model_fields_set.update(facts.get("set", ()))
        copy.model_fields_set.difference_update(facts.get("unset", ()))
    return copy


def _converted(copy: Any, facts: Facts, kinds: tuple[type, ...], items: Any) -> Any:
    kind: Any = next((each for each in kinds if each.__name__ == facts.get("as")), type(copy))
    return tuple.__new__(kind, items) if issubclass(kind, tuple) else kind(items)


def _named_tuple(name: str, fields: tuple[str, ...]) -> Any:
    kind = registered.get(name) or _search(name, len(sys.modules))
    return kind if getattr(kind, "_fields", None) == fields else _stand_in(name, fields)


@lru_cache(maxsize=1024)
def _search(name: str, modules: int) -> Any:
    """It is too slow to repeat for each row, but a further import may bring the class."""
    with suppress(ActaError):
        return class_named(name)


@lru_cache(maxsize=1024)
def _stand_in(name: str, fields: tuple[str, ...]) -> Any:
    """For a class that has changed, or that a database driver has made for one query."""
    return namedtuple(name.replace(":", ".").rpartition(".")[2], fields, rename=True)
