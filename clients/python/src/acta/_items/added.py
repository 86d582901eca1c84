"""The server's answer to an enqueue."""

from typing import Any

from .._model.job import Added
from .._runtime.logger import logger


def read_added(path: str, reply: Any) -> list[Added]:
    """Log its warnings, and return the result for each item. `path` is the queue's."""
    for warning in reply.get("warnings", ()):
        logger.warning("%s: %s", path.removeprefix("/queues/"), warning)
    return [
        Added(added["id"], added["created"], added.get("payloadDiffers", False), added.get("replaced", False))
        for added in reply["items"]
    ]
