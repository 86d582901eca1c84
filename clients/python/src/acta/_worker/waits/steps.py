"""Saving and reading the steps of a claimed job."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ..._codec import describe_encrypted
from ..._errors import ApiError, TooLarge, Undecryptable, UnsavableResult
from ..._http import logger
from ..._wire import job_path
from ..outcome import REFUSED_CODE
from ..undecryptable import decrypt
from .history import (
    AWAITED_PREFIX,
    CHILDREN_PREFIX,
    ENTRY_PREFIX,
    INNER_PREFIX,
    OUTER_PREFIX,
    PATCH_PREFIX,
    SPAWN_PREFIX,
    WAIT_PREFIX,
    is_marker,
    short,
)
from .step_values import freeze, thaw

if TYPE_CHECKING:
    from ..item import Item

_RESERVED = ("sleep:", ENTRY_PREFIX, SPAWN_PREFIX, CHILDREN_PREFIX, AWAITED_PREFIX, WAIT_PREFIX, PATCH_PREFIX)
_MAX_NAME_BYTES = 200


def check_text(name: str, kind: str = "step") -> None:
    if not isinstance(name, str) or not name.isprintable() or not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
        raise ValueError(f"invalid {kind} name {name!r}: use 1 to {_MAX_NAME_BYTES} bytes of printable text")


def check_name(name: str) -> None:
    check_text(name)
    if name.startswith(_RESERVED):
        raise ValueError(f"invalid step name {name!r}: the prefixes {', '.join(_RESERVED)} are reserved")


def read(item: Item) -> dict[str, Any]:
    """The saved steps. Only the first call can make a request, and in a job's first run none does."""
    history = item._history
    if history.saved is not None:
        return history.saved
    with history.lock:
        if history.saved is None:
            saved = {} if item.fence == 1 else fetch(item)
            history.earlier, history.saved = frozenset(saved), saved
        return history.saved


def fetch(item: Item) -> dict[str, Any]:
    """Ask the ledger for the steps, and note what it says about waits."""
    with item._explaining_refusals():
        reply = item._queue_worker.get(f"{job_path(item.id)}/steps")
    item._history.waits_for_any = reply.get("waitsForAny", False)
    steps = {step["name"]: decrypt(item, step["value"]) for step in reply["items"]}
    for name, entry in steps.items():
        if name.startswith(ENTRY_PREFIX) and "payload" in entry:
            entry["payload"] = decrypt(item, entry["payload"])
    return steps


def save(item: Item, name: str, result: Any, *, is_own: bool = False) -> None:
    """The client's own steps are never encrypted, because the ledger reads them."""
    problem = f"the result of the step {name.removeprefix(AWAITED_PREFIX)!r} cannot be saved"
    encrypts = item._cipher.encrypts and not is_own
    try:
        value = freeze(result, encrypts=encrypts)
        thaw(value)
    except Exception as error:  # A model's own validators run here.
        if encrypts and not isinstance(error, TypeError):
            raise UnsavableResult(describe_encrypted(problem, error)) from None
        raise UnsavableResult(f"{problem}: {error}") from (None if encrypts else error)
    note_if_inner(item, name)
    try:
        if encrypts:
            value = item._cipher.decrypt(value)  # As later runs will get it, if it is an envelope already.
        item._report("steps", name=name, value=item._cipher.encrypt(value, f"{item.id} {name}") if encrypts else value)
    except (ApiError, TooLarge, Undecryptable) as error:
        if isinstance(error, ApiError) and error.status not in (400, 413):
            raise
        refused = UnsavableResult(f"{problem}: {error}")
        refused._code = REFUSED_CODE
        raise refused from error
    read(item).setdefault(name, value)


def keep(item: Item, name: str, value: Any) -> Any:
    """Save one of the client's own steps unless it exists, and return the value that stands."""
    with item._history.lock:
        if name not in read(item):
            save(item, name, value, is_own=True)
    item._history.reached.add(name)
    return read(item)[name]


def note_if_inner(item: Item, name: str) -> None:
    """No run comes to a step inside another one again once that is saved, which `patched` has to know."""
    if (outer := item._history.branch.steps) and is_marker(name):
        keep(item, OUTER_PREFIX + short(name), outer)
        keep(item, INNER_PREFIX + short(name), name)


def note_start(item: Item, name: str) -> None:
    """Before a step's or a spawn's work: tie it to the unnamed signal waits that it follows."""
    for note in item._history.branch.next_notes:
        keep(item, note, name)


def replay(item: Item, name: str, saved_as: str) -> Any:
    """Pass a saved step or spawn, and return its result. Call it in the handler's own task or thread."""
    history, value = item._history, read(item)[saved_as]
    if name in history.passed:
        logger.warning("%s used the step name %r twice, so the first result stands for both", item.id, name)
    history.passed.add(name)
    history.reached.add(saved_as)
    if name.startswith(SPAWN_PREFIX):
        history.children = max(history.children, value["children"])
    if not history.branch.within:
        history.move(anchor=name)
    try:
        return thaw(value)
    except ValueError as error:
        if item._cipher.encrypts:
            raise ValueError(describe_encrypted(f"the step {name!r} no longer fits its type", error)) from None
        raise
