"""The package's one logger."""

import logging
import sys
from typing import Any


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
