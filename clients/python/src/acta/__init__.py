"""Producers, robots and workers for the Acta job queue."""

from ._children import Children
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
from ._workflow import ChildCounts, Graph, GraphEdge, GraphNode, JobResult, LinkStatus, Retried, Spawned

__all__ = [
    "FOREVER",
    "ActaError",
    "Added",
    "ApiError",
    "AttemptTimedOut",
    "BusinessException",
    "Cancelled",
    "ChildCounts",
    "Children",
    "Client",
    "Failure",
    "Graph",
    "GraphEdge",
    "GraphNode",
    "Item",
    "ItemOptions",
    "Job",
    "JobFailed",
    "JobResult",
    "LeaseLost",
    "LinkStatus",
    "NewItem",
    "Queue",
    "Remainder",
    "Retried",
    "Spawned",
    "Unavailable",
    "Worker",
    "__version__",
]
