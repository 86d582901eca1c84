"""What becomes of a claimed job that has a value which this robot cannot decrypt."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._clock import monotonic
from .._errors import BusinessException, MissingKey, Undecryptable
from .._http import logger
from .outcome import Suspend, failure, give_back

if TYPE_CHECKING:
    from .item import Item

_WARNING_INTERVAL = 60.0


def decrypt_claimed(item: Item) -> None:
    """Decrypt an item before any user code sees it, or else give it an outcome."""
    try:
        item.payload = item.raw["payload"] = decrypt(item, item.payload)
        item.output = decrypt(item, item.output)
    except (Suspend, BusinessException) as reason:
        item._conclude(reason)


def decrypt(item: Item, value: Any) -> Any:
    """Return the plain value, or end the run. The job cannot succeed any more, even if the exception is caught."""
    try:
        return item._cipher.decrypt(value)
    except MissingKey as error:
        if monotonic() >= item._cipher.next_warning:
            item._cipher.next_warning = monotonic() + _WARNING_INTERVAL
            logger.warning("%s is left for another worker: %s", item.id, error)
        raise item._pending.halt(item, give_back("missing-key", failure(error))) from None
    except Undecryptable as error:
        item._damage = BusinessException(str(error), "undecryptable")
        raise item._damage from None
