"""What becomes of a claimed job that has a value which this robot cannot decrypt."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from ._clock import monotonic
from ._errors import BusinessException, MissingKey, Undecryptable
from ._http import logger
from ._outcome import Suspend
from ._wire import to_ms

if TYPE_CHECKING:
    from ._item import Item

_MAX_SNOOZE = 60
_WARNING_INTERVAL = 60.0


def decrypt_claimed(item: Item, extra_delay: float) -> None:
    """Decrypt an item before any user code sees it, or else give it an outcome."""
    try:
        item.payload = item.raw["payload"] = decrypt(item, item.payload, extra_delay)
        item.output = decrypt(item, item.output, extra_delay)
    except (Suspend, BusinessException) as reason:
        item._conclude(reason)


def decrypt(item: Item, value: Any, extra_delay: float = 0) -> Any:
    """Return the plain value, or end the run. The job cannot succeed any more, even if the exception is caught."""
    try:
        return item._cipher.decrypt(value)
    except MissingKey as error:
        if monotonic() >= item._cipher.next_warning:
            item._cipher.next_warning = monotonic() + _WARNING_INTERVAL
            logger.warning("%s is left for another worker: %s", item.id, error)
        snooze = random.uniform(0.5, 1) * min(2 ** (item.fence - 1), _MAX_SNOOZE) + extra_delay
        raise item._pending.halt_until(item, to_ms(item._now()) + round(snooze * 1000)) from None
    except Undecryptable as error:
        item._damage = BusinessException(str(error), "undecryptable")
        raise item._damage from None
