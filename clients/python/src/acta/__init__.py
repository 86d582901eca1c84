"""Producers, robots and workers for the Acta job queue."""

from ._client import Client
from ._errors import (
    ActaError,
    ApiError,
    AttemptTimedOut,
    BusinessException,
    Cancelled,
    JobFailed,
    LeaseLost,
    Unavailable,
)
from ._item import Item
from ._job import Added, Failure, ItemOptions, Job, NewItem
from ._queue import Queue
from ._remainder import Remainder
from ._version import __version__
from ._wire import FOREVER
from ._worker import Worker

__all__ = [
    "FOREVER",
    "ActaError",
    "Added",
    "ApiError",
    "AttemptTimedOut",
    "BusinessException",
    "Cancelled",
    "Client",
    "Failure",
    "Item",
    "ItemOptions",
    "Job",
    "JobFailed",
    "LeaseLost",
    "NewItem",
    "Queue",
    "Remainder",
    "Unavailable",
    "Worker",
    "__version__",
]
