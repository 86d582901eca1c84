"""New items, in the form that an enqueue and a spawn send, and the server's answer."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, cast

from .._attachments.source import list_files
from .._model.job import Added, Forked, Job, Staged
from .._model.wire import fields
from .._runtime.logger import logger
from .options import NewItem

# The key under which `Task.item` names its queue for a spawn. It is no option, so `NewItem` does not declare it.
TASK_QUEUE = "task_queue"

_MAX_METADATA_ENTRIES = 32
_MAX_METADATA_BYTES = 4096
_MAX_COST = 1_000_000


def copy_items(items: Iterable[NewItem], inherited: Mapping[str, str]) -> list[NewItem]:
    """Copies that middleware may change. Each has a payload, and its own metadata overrides `inherited`."""
    copies = []
    for index, item in enumerate(items):
        _check_shape(index, item)
        copy = item.copy()
        cast(dict[str, Any], copy).pop(TASK_QUEUE, None)
        copy.setdefault("payload", None)
        copy["metadata"] = {**inherited, **(item.get("metadata") or {})}
        copies.append(copy)
    return copies


def encode_items(items: Iterable[NewItem]) -> list[dict[str, Any]]:
    batch = []
    for index, item in enumerate(items):
        _check_shape(index, item)
        encoded = fields(item)
        if metadata := encoded.pop("metadata", None):
            encoded["metadata"] = checked_metadata(f"items[{index}].metadata", metadata)
        if "cost" in encoded:
            checked_cost(f"items[{index}].cost", encoded["cost"])
        if encoded.get("whileLive") and not ("dedupKey" in encoded or ("key" in encoded and encoded.get("unique"))):
            raise ValueError(f"items[{index}] has while_live, so it needs a dedup_key, or a key and unique")
        if not isinstance(typed := encoded.pop("typed", False), bool):
            raise ValueError(f"items[{index}].typed must be True or False, not {typed!r}")
        if "after" in encoded:
            encoded["after"] = _dependency_names(index, encoded["after"])
        if files := list_files(encoded.pop("attachments", None)):
            encoded["attachments"] = files  # Until `upload_inputs` replaces them.
        if typed:
            encoded["typed"] = True
        batch.append(encoded)
    return batch


def _check_shape(index: int, item: object) -> None:
    if not isinstance(item, dict):
        raise TypeError(f"items[{index}] must be a dict such as {{'payload': ...}}")
    if unknown := item.keys() - NewItem.__optional_keys__ - {TASK_QUEUE}:
        raise TypeError(f"items[{index}] has the unknown option {min(unknown)!r}; data belongs in 'payload'")
    if (metadata := item.get("metadata")) is not None and not isinstance(metadata, Mapping):
        raise TypeError(f"items[{index}].metadata must be a dict of strings, not a {type(metadata).__name__}")


def checked_cost(place: str, cost: object) -> int:
    if type(cost) is not int or not 1 <= cost <= _MAX_COST:
        raise ValueError(f"{place} must be an integer from 1 to {_MAX_COST}, not {cost!r}")
    return cost


def checked_metadata(place: str, metadata: Mapping[Any, Any]) -> dict[str, str]:
    if not isinstance(metadata, Mapping):
        raise TypeError(f"{place} must be a dict of strings, not a {type(metadata).__name__}")
    if len(metadata) > _MAX_METADATA_ENTRIES:
        raise ValueError(f"{place} has {len(metadata)} entries; up to {_MAX_METADATA_ENTRIES} are allowed")
    for key, value in metadata.items():
        if not isinstance(key, str) or not key:
            raise ValueError(f"{place} has the key {key!r}; keys must be non-empty strings")
        if not isinstance(value, str):
            raise TypeError(f"{place}[{key!r}] must be a string, not {type(value).__name__}; convert it with str()")
        if re.search(r"[\x00\ud800-\udfff]", key + value):
            raise ValueError(f"{place}[{key!r}] must have no NUL and no lone surrogate")
    if (size := sum(len((key + value).encode()) for key, value in metadata.items())) > _MAX_METADATA_BYTES:
        raise ValueError(f"{place} has {size} bytes; up to {_MAX_METADATA_BYTES} are allowed, so put data in 'payload'")
    return dict(metadata)


def _dependency_names(index: int, after: object) -> list[str]:
    if isinstance(after, str | bytes | dict) or not isinstance(after, Iterable):
        after = [after]
    names = []
    for dependency in after:
        if not isinstance(dependency, str | Added | Forked | Staged | Job):
            raise TypeError(f"items[{index}] has {dependency!r} in 'after'; use ids, refs, jobs or results of enqueue")
        if isinstance(dependency, Forked) and dependency.id is None:
            raise ValueError(f"items[{index}] cannot run after the dry run of a fork, which has added no job")
        if (name := dependency if isinstance(dependency, str) else dependency.id) is None:
            raise ValueError(
                f"items[{index}] cannot run after an item in an outbox, which has no id until it is delivered; "
                "give both one `lane`, or have the first job spawn the second"
            )
        names.append(name)
    return names


def read_added(path: str, reply: Any) -> list[Added]:
    """Log its warnings, and return the result for each item. `path` is the queue's."""
    for warning in reply.get("warnings", ()):
        logger.warning("%s: %s", path.removeprefix("/queues/"), warning)
    return [
        Added(added["id"], added["created"], added.get("payloadDiffers", False), added.get("replaced", False))
        for added in reply["items"]
    ]


class _Accepted(dict[str, Any]):
    """A payload that remembers what was accepted. Its copies and pickles are plain."""

    fingerprint: int | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


def accepted(name: str, payload: dict[str, Any]) -> dict[str, Any]:
    """An equal payload, whose item gets the option `typed` as long as it keeps this name and content.

    `Task.item` cannot set the option itself, because the application may still change the item's name or payload.
    """
    own = _Accepted(payload)
    own.fingerprint = _fingerprint(name, own)
    return own


def take_acceptance(item: NewItem) -> bool:
    """Give the item a plain payload, and return whether its name and payload are still the accepted ones."""
    if not isinstance(payload := item.get("payload"), _Accepted):
        return False
    item["payload"] = dict(payload)
    return payload.fingerprint == _fingerprint(item.get("name"), payload)


def as_typed(item: NewItem) -> NewItem:
    """The item with `typed` set, unless the application has set that option itself."""
    return {**item, "typed": True} if item.get("typed") is None else item


def _fingerprint(name: str | None, payload: dict[str, Any]) -> int:
    """Uses `repr`, because a changed payload may have no JSON form."""
    return hash((name, repr(payload)))
