"""New items, in the form that an enqueue and a spawn send."""

from collections.abc import Iterable
from typing import Any

from ._job import Added, Job, Staged
from ._options import NewItem, item_fields
from ._source import list_files


def encode_items(items: Iterable[NewItem]) -> list[dict[str, Any]]:
    batch = []
    for index, item in enumerate(items):
        if not isinstance(item, dict):
            raise TypeError(f"items[{index}] must be a dict such as {{'payload': ...}}")
        if unknown := item.keys() - NewItem.__optional_keys__:
            raise TypeError(f"items[{index}] has the unknown option {min(unknown)!r}; data belongs in 'payload'")
        encoded = item_fields(item)
        if "after" in encoded:
            encoded["after"] = _dependency_names(index, encoded["after"])
        if files := list_files(encoded.pop("attachments", None)):
            encoded["attachments"] = files  # Until `upload_inputs` replaces them.
        batch.append(encoded)
    return batch


def _dependency_names(index: int, after: object) -> list[str]:
    if isinstance(after, str | bytes | dict) or not isinstance(after, Iterable):
        after = [after]
    names = []
    for dependency in after:
        if not isinstance(dependency, str | Added | Staged | Job):
            raise TypeError(f"items[{index}] has {dependency!r} in 'after'; use ids, refs, jobs or results of enqueue")
        if (name := dependency if isinstance(dependency, str) else dependency.id) is None:
            raise ValueError(
                f"items[{index}] cannot run after an item in an outbox, which has no id until it is delivered; "
                "give both one `lane`, or have the first job spawn the second"
            )
        names.append(name)
    return names
