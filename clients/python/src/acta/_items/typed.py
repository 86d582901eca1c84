"""The automatic mark of a payload that a task's type has accepted.

An application's items have no key for it, because they are compared, changed, and saved in steps that an older worker
may replay. Servers, ledgers and relays of 0.4 refuse the field `typed`, so the mark becomes that only when it is sent.
"""

from typing import Any, cast

from .options import NewItem

# The mark's key in an item that has left the application's hands, also once that is encoded.
CHECKED = "typechecked"


class _Accepted(dict[str, Any]):
    """A payload that remembers what was accepted. Its copies and pickles are plain."""

    fingerprint: int | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


def accepted(name: str, payload: dict[str, Any]) -> dict[str, Any]:
    """An equal payload, whose item gets the mark as long as it has this name and content."""
    own = _Accepted(payload)
    own.fingerprint = _fingerprint(name, own)
    return own


def take_acceptance(item: NewItem) -> bool:
    """Give the item a plain payload, and return whether it deserves the mark."""
    if not isinstance(payload := item.get("payload"), _Accepted):
        return False
    item["payload"] = dict(payload)
    return payload.fingerprint == _fingerprint(item.get("name"), payload)


def with_mark(item: NewItem) -> NewItem:
    return cast(NewItem, {**item, CHECKED: True})


def has_marks(jobs: list[dict[str, Any]]) -> bool:
    return any(CHECKED in job for job in jobs)


def as_typed(job: dict[str, Any]) -> dict[str, Any]:
    """An encoded item for a receiver that knows `typed`."""
    return {**unmarked(job), "typed": True} if CHECKED in job else job


def unmarked(job: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in job.items() if name != CHECKED} if CHECKED in job else job


def _fingerprint(name: str | None, payload: dict[str, Any]) -> int:
    """Not from the JSON, which a payload that the application has changed may lack."""
    return hash((name, repr(payload)))
