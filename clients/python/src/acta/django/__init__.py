"""A backend for Django's tasks, and an application with the management command `acta_worker`."""

from ._backend import Backend, queue, worker
from ._jobs import options

__all__ = ["Backend", "options", "queue", "worker"]
