"""Sets the option `typed` for a payload that a task's type has accepted.

`Task.item` cannot set the option itself, because the application may still change the item's name or payload.
"""

from typing import Any

from .options import NewItem


class _Accepted(dict[str, Any]):
    """A payload that remembers what was accepted. Its copies and pickles are plain."""

    fingerprint: int | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


def accepted(name: str, payload: dict[str, Any]) -> dict[str, Any]:
    """An equal payload, whose item is typed as long as it keeps this name and content."""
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
