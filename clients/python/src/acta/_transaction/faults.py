"""Tells whether an error comes from the transaction of a transactional step, so that the job is not to blame."""

from collections.abc import Callable
from typing import Literal

from .._model.errors import BusinessException, causes
from .connection import diagnose

CANCEL_REQUESTED = "ACTA9"

_CONFLICTS = ("40001", "40P01")
_LOST_CONNECTION = ("08", "57P01", "57P02", "57P03")
# SQLAlchemy's code for a statement in a transaction whose connection it has given up.
_INVALIDATED_EARLIER = "8s2b"
_DRIVERS = ("psycopg", "psycopg2", "asyncpg", "pg8000")


class TransactionFaults:
    """Of one run."""

    def __init__(self) -> None:
        # For each connection that has had a transactional step, by its `id`: whether it is closed.
        self._is_closed: dict[int, Callable[[], bool]] = {}
        # The errors of other connections, which a step's own has outlived.
        self._of_others: list[BaseException] = []

    def note_connection(self, owner: object, is_closed: Callable[[], bool]) -> None:
        if len(self._is_closed) >= 100:  # A loop may open one for each step.
            del self._is_closed[next(iter(self._is_closed))]
        self._is_closed[id(owner)] = is_closed

    def note_survival(self, error: BaseException) -> None:
        """The connection of a step still works after this error of its function."""
        self._of_others += filter(_is_of_connection, causes(error))

    def clear(self) -> None:
        """Let go of the errors, whose tracebacks hold the handler's locals."""
        self._of_others = []

    def is_cancel(self, error: BaseException) -> bool:
        return bool(self._is_closed) and any(diagnose(each).sqlstate == CANCEL_REQUESTED for each in causes(error))

    def origin_of(self, error: BaseException) -> Literal["conflict", "ledger"] | None:
        if not self._is_closed or isinstance(error, BusinessException):
            return None
        if any(diagnose(each).sqlstate in _CONFLICTS for each in causes(error)):
            return "conflict"
        of_others = set(map(id, self._of_others))
        has_loss = any(_is_of_connection(each) and id(each) not in of_others for each in causes(error))
        is_lost = has_loss and any(ask() for ask in list(self._is_closed.values()))
        return "ledger" if is_lost else None


def _is_of_connection(error: BaseException) -> bool:
    if sqlstate := diagnose(error).sqlstate:
        return sqlstate.startswith(_LOST_CONNECTION)
    package = type(error).__module__.partition(".")[0]
    if package == "sqlalchemy":
        return getattr(error, "connection_invalidated", False) or getattr(error, "code", None) == _INVALIDATED_EARLIER
    # Without a SQLSTATE, the server has not answered.
    return package in _DRIVERS and type(error).__name__ in ("OperationalError", "InterfaceError")
