"""Finding the jobs of a queue: all that match, or one page."""

import json
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, TypedDict

from .._encryption.cipher import Cipher
from .._items.new_items import checked_metadata
from .._model.job import Job, JobPage
from .._model.request import Listing, Operation
from .._model.wire import Duration, bare_names

_MAX_PAGE = 1_000


class Selection(TypedDict, total=False):
    status: str | Iterable[str] | None
    key: str | None
    lane: str | None
    name: str | None
    since: datetime | Duration | None
    until: datetime | Duration | None
    metadata: Mapping[str, str] | None
    children: bool
    cursor: str | None


def find(
    cipher: Cipher,
    path: str,
    status: str | Iterable[str] | None,
    metadata: Mapping[str, str] | None,
    children: bool,
    cursor: str | None,
    **selection: Any,
) -> Listing[Job]:
    """Lists and dicts are sent sorted, because a cursor is valid only with the same text of its filters."""
    if not isinstance(status, str | None) and not (status := ",".join(sorted(filter(None, status)))):
        raise ValueError("status needs at least one status; to find jobs of any status, leave it out")
    selection["status"] = status
    # No job has an empty key, lane, name or status, but the server takes an empty parameter for an absent one.
    is_empty = any(isinstance(value, str) and not value for value in selection.values())
    if metadata is not None:
        if not (entries := checked_metadata("metadata", metadata)):
            raise ValueError("metadata needs at least one entry; to find jobs with any metadata, leave it out")
        selection["metadata"] = json.dumps(entries, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    selection |= {"children": None if children else "false", "cursor": cursor or None}
    route = None if is_empty else f"{path}/items"
    return Listing(route, lambda raw: Job(cipher.decrypt_job(raw)), selection, bare_names(path))


def page(listing: Listing[Job], limit: int) -> Operation[JobPage]:
    if type(limit) is not int or not 1 <= limit <= _MAX_PAGE:
        raise ValueError(f"limit must be an integer from 1 to {_MAX_PAGE}, not {limit!r}")
    if not (request := listing.first(limit)):
        return JobPage()
    found = yield request
    return JobPage(map(listing.parse, found["items"]), found["next"])
