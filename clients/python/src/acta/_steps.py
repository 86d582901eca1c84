"""Saving and reading the steps of a claimed job."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ._children import SPAWN_PREFIX, WAIT_PREFIX
from ._errors import ApiError, UnsavableResult
from ._json import snapshot
from ._outcome import REFUSED_CODE
from ._step_values import freeze, thaw

if TYPE_CHECKING:
    from ._item import Item

# Marks a step whose function is not async but returned an awaitable, as `lambda: fetch()` does. A later run does not
# call the function, and so has no other way to know that its caller will await the result.
AWAITED_PREFIX = "acta.await:"

_RESERVED = ("sleep:", "wait:", SPAWN_PREFIX, WAIT_PREFIX, AWAITED_PREFIX)
_MAX_NAME_BYTES = 200


def check_name(name: str) -> None:
    if not isinstance(name, str) or not 0 < len(name.encode()) <= _MAX_NAME_BYTES or not name.isprintable():
        raise ValueError(f"invalid step name {name!r}: use 1 to {_MAX_NAME_BYTES} bytes of printable text")
    if name.startswith(_RESERVED):
        raise ValueError(f"invalid step name {name!r}: the prefixes {', '.join(_RESERVED)} are reserved")


def save(item: Item, name: str, result: Any) -> None:
    problem = f"the result of the step {name.removeprefix(AWAITED_PREFIX)!r} cannot be saved"
    try:
        value = snapshot(freeze(result))
        thaw(value)
    except Exception as error:  # A model's own validators run here.
        raise UnsavableResult(f"{problem}: {error}") from error
    try:
        item._report("steps", name=name, value=value)
    except ApiError as error:
        if error.status not in (400, 413):
            raise
        refused = UnsavableResult(f"{problem}: {error}")
        refused._code = REFUSED_CODE
        raise refused from error
    item._steps.setdefault(name, value)


def load(item: Item, name: str) -> Any:
    return thaw(item._steps[name])
