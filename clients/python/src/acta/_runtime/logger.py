"""The package's one logger, and the logging set-up of `acta-worker` and its processes."""

import logging
import sys
import traceback
from typing import Any

from .._model.errors import BusinessException


class _StaysEnabled:
    """By default, `dictConfig` and `fileConfig` disable every logger that exists and that they do not name.

    This one exists from the package's import on, so a worker would lose its failures to a configuration that never
    mentions it. The application can still set its level, its handlers, or `disabled` itself.
    """

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "disabled" and value and sys._getframe(1).f_globals.get("__name__") == "logging.config":
            return
        super().__setattr__(name, value)


logger = logging.getLogger("acta")
# The application may have created the logger already, and with a class of its own.
logger.__class__ = type("Logger", (_StaysEnabled, type(logger)), {})


class _Formatter(logging.Formatter):
    """Prints no traceback for a business exception, which is not a crash. Error trackers still get it."""

    def format(self, record: logging.LogRecord) -> str:
        if record.name == logger.name and record.exc_info and isinstance(record.exc_info[1], BusinessException):
            record = logging.makeLogRecord(vars(record) | {"exc_info": None, "exc_text": None})
        return super().format(record)


def configure_logging(level: str) -> None:
    """The application's own configuration wins."""
    handler = logging.StreamHandler()
    handler.setFormatter(_Formatter("%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s"))
    logging.basicConfig(level=level.upper(), handlers=[handler])
    logger.setLevel(logger.level or level.upper())
    requests = logging.getLogger("urllib3")  # It would log each poll.
    requests.setLevel(requests.level or logging.WARNING)


def explain_exit(message: str, *arguments: object, error: BaseException | None = None) -> None:
    """Log why the command exits with an error. If the application has silenced the logger, print it instead."""
    logger.error(message, *arguments, exc_info=error)
    if not _are_errors_logged():
        print(f"acta-worker: error: {message % arguments}", file=sys.stderr)
        if error:
            traceback.print_exception(error)


def _are_errors_logged() -> bool:
    if not logger.isEnabledFor(logging.ERROR):
        return False
    handlers = logger.handlers + (logging.root.handlers if logger.propagate else [])
    if not handlers:
        return logging.lastResort is not None
    return any(handler.level <= logging.ERROR and not isinstance(handler, logging.NullHandler) for handler in handlers)
