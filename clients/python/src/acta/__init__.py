"""Producers, robots and workers for the Acta job queue."""

import os as _os

from ._attachments.attachment import Attachment
from ._clients.async_client import AsyncClient, AsyncQueue
from ._clients.client import Client
from ._clients.queue import Queue
from ._hooks.middleware import Encryption, Middleware
from ._items.options import ItemOptions, NewItem
from ._model.errors import (
    ActaError,
    ApiError,
    AttemptTimedOut,
    BadAttachment,
    BusinessException,
    CallTimedOut,
    Cancelled,
    JobFailed,
    LeaseLost,
    MissingKey,
    QueueFull,
    StepTimedOut,
    SystemException,
    Unavailable,
    Undecryptable,
    UnsavableResult,
)
from ._model.job import Added, Failure, Forked, ForkOrigin, Job, JobPage, Staged
from ._model.remainder import Remainder
from ._model.stream import StreamEvent
from ._model.wire import FOREVER
from ._model.workflow import (
    ChildCounts,
    Graph,
    GraphEdge,
    GraphNode,
    JobResult,
    LinkStatus,
    Retried,
    Signal,
    Spawned,
    Step,
)
from ._producing.schedule import Schedule, ScheduleOptions
from ._producing.settings import LimitOptions, QueueSettings
from ._version import __version__
from ._worker.async_item import AsyncChildren, AsyncItem
from ._worker.isolation.isolated import Isolation
from ._worker.item import Item, current_item
from ._worker.task import Task
from ._worker.waits.family import Children
from ._worker.worker import Worker

__all__ = [
    "FOREVER",
    "ActaError",
    "Added",
    "ApiError",
    "AsyncChildren",
    "AsyncClient",
    "AsyncItem",
    "AsyncQueue",
    "Attachment",
    "AttemptTimedOut",
    "BadAttachment",
    "BusinessException",
    "CallTimedOut",
    "Cancelled",
    "ChildCounts",
    "Children",
    "Client",
    "Encryption",
    "Failure",
    "ForkOrigin",
    "Forked",
    "Graph",
    "GraphEdge",
    "GraphNode",
    "Isolation",
    "Item",
    "ItemOptions",
    "Job",
    "JobFailed",
    "JobPage",
    "JobResult",
    "LeaseLost",
    "LimitOptions",
    "LinkStatus",
    "Middleware",
    "MissingKey",
    "NewItem",
    "Queue",
    "QueueFull",
    "QueueSettings",
    "Remainder",
    "Retried",
    "Schedule",
    "ScheduleOptions",
    "Signal",
    "Spawned",
    "Staged",
    "Step",
    "StepTimedOut",
    "StreamEvent",
    "SystemException",
    "Task",
    "Unavailable",
    "Undecryptable",
    "UnsavableResult",
    "Worker",
    "__version__",
    "current_item",
]

# A process that a test has started must stay away from real ledgers, like the test itself.
if "ACTA_TEST_LEDGERS" in _os.environ:
    from ._testing import interception as _interception

    _interception.install()
