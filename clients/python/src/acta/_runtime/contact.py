"""Measures how long the server has kept a handler waiting."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from .clock import monotonic

# A request that has had no answer for this many seconds is waiting for the server.
_SILENCE = 2.0


class Contact:
    """The requests of one call of a handler."""

    def __init__(self) -> None:
        self._waited = 0.0
        # When each request in progress was sent, and when its answer is due.
        self._requests: dict[object, tuple[float, float]] = {}

    @property
    def waited(self) -> float:
        """The seconds spent on retries, and on requests whose answers were overdue."""
        now = monotonic()
        return self._waited + sum(now - sent for sent, due in self._requests.copy().values() if due < now)

    def note_wait(self, seconds: float) -> None:
        self._waited += max(seconds, 0.001)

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
    contact, request, sent = current_contact.get() or Contact(), object(), monotonic()
    due = sent + after + _SILENCE
    contact._requests[request] = sent, due
    try:
        yield contact
    finally:
        if due < (now := monotonic()):
            contact.note_wait(now - sent)
        del contact._requests[request]
