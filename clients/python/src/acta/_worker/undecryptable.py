"""What becomes of a claimed job that has a value which this robot cannot decrypt."""

from typing import Any

from .._model.errors import BusinessException, MissingKey, Suspend, Undecryptable
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .attempt import Attempt
from .outcome import give_back

_WARNING_INTERVAL = 60.0


def decrypt_claimed(attempt: Attempt) -> None:
    """Decrypt a job before any user code sees it, or else give it an outcome."""
    try:
        attempt.payload = attempt.raw["payload"] = decrypt(attempt, attempt.payload)
        attempt.output = decrypt(attempt, attempt.output)
    except (Suspend, BusinessException) as reason:
        attempt.conclude(reason)


def decrypt(attempt: Attempt, value: Any) -> Any:
    """Return the plain value, or end the run. The job cannot succeed any more, even if the exception is caught."""
    try:
        return attempt.cipher.decrypt(value)
    except MissingKey as error:
        if monotonic() >= attempt.cipher.next_warning:
            attempt.cipher.next_warning = monotonic() + _WARNING_INTERVAL
            logger.warning("%s is left for another worker: %s", attempt.id, error)
        attempt.pending.halt(give_back("missing-key", error))
        raise attempt.leave() from None
    except Undecryptable as error:
        attempt.damage = BusinessException(str(error), "undecryptable")
        raise attempt.damage from None
