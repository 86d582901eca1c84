"""Notes whether the server has kept a handler waiting, in which case a timeout is not the job's own doing."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from .clock import monotonic

# A request that has had no answer for this many seconds is waiting for the server.
_SILENCE = 2.0


class Contact:
    """The requests of one run of a job."""

    def __init__(self) -> None:
        self.was_broken = False
        # When the answer to each request in progress is due.
        self._due: dict[object, float] = {}

    @property
    def has_waited(self) -> bool:
        return self.was_broken or any(due < monotonic() for due in self._due.copy().values())

    @contextmanager
    def as_current(self) -> Iterator[None]:
        """For a request of the item itself, which may come from a batch or from a thread of the handler."""
        token = current_contact.set(self)
        try:
            yield
        finally:
            current_contact.reset(token)


current_contact: ContextVar[Contact | None] = ContextVar("acta.contact", default=None)


@contextmanager
def expecting_answer(after: float) -> Iterator[Contact]:
    """Around a request that a healthy server may take `after` seconds to answer."""
    contact, request = current_contact.get() or Contact(), object()
    contact._due[request] = monotonic() + after + _SILENCE
    try:
        yield contact
    finally:
        if contact.has_waited:
            contact.was_broken = True
        del contact._due[request]
