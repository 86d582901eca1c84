"""Refuses to save a plain step while Django or SQLAlchemy holds writes that a rollback or a crash could still undo."""

from .check import WriteCheck, enter_test, listen
from .usage import TransactionalWork

__all__ = ["TransactionalWork", "WriteCheck", "enter_test", "listen"]
