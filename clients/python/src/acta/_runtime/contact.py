"""Measures how long the server has kept a handler waiting."""

from contextvars import ContextVar

from .clock import monotonic

# A request that has had no answer for this many seconds is waiting for the server.
_SILENCE = 2.0


class Contact:
    """The requests of one call of a handler."""

    def __init__(self) -> None:
        self._waited = 0.0
        self._requests: set[Expectation] = set()

    @property
    def waited(self) -> float:
        """The seconds spent on retries, and on requests whose answers were overdue."""
        now = monotonic()
        return self._waited + sum(now - each.sent for each in self._requests.copy() if each.due < now)

    def note_wait(self, seconds: float) -> None:
        self._waited += max(seconds, 0.001)


# An item sets it for its own requests too, which may come from a batch or from a thread of the handler.
current_contact: ContextVar[Contact | None] = ContextVar("acta.contact", default=None)


class Expectation:
    """Surrounds a request that a healthy server may take `after` seconds to answer.

    It is a class because `contextmanager` would cost each request several times as much.
    """

    def __init__(self, after: float) -> None:
        self._contact = current_contact.get() or Contact()
        self.sent = monotonic()
        self.due = self.sent + after + _SILENCE

    def __enter__(self) -> Contact:
        self._contact._requests.add(self)
        return self._contact

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        if self.due < (now := monotonic()):
            self._contact.note_wait(now - self.sent)
        self._contact._requests.discard(self)
