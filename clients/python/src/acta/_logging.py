"""The logging set-up of `acta-worker` and its processes."""

import logging

from ._http import logger


def configure_logging(level: str) -> None:
    """The application's own configuration wins."""
    logging.basicConfig(level=level.upper(), format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")
    logger.setLevel(logger.level or level.upper())
    for name in ("httpx", "httpcore"):  # They would log each poll.
        logging.getLogger(name).setLevel(logging.getLogger(name).level or logging.WARNING)
