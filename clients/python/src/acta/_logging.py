"""The logging set-up of `acta-worker` and its processes."""

import logging

from ._errors import BusinessException
from ._logger import logger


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
    for name in ("httpx", "httpcore"):  # They would log each poll.
        logging.getLogger(name).setLevel(logging.getLogger(name).level or logging.WARNING)
