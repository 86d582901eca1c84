"""A worker that runs decorated handlers on threads."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, overload

from ._errors import AttemptTimedOut
from ._intake import Intake
from ._item import Item
from ._pool import Pool
from ._process import PerProcess
from ._queue import Queue
from ._session import Session
from ._shutdown import Shutdown
from ._wire import FOREVER, Duration, seconds

Handler = Callable[[Item], Any]
H = TypeVar("H", bound=Handler)

_MAX_CLAIMED = 10_000


class Worker:
    """Runs up to `concurrency` handlers at once, and claims `prefetch` more items ahead of them."""

    def __init__(
        self,
        queue: Queue,
        *,
        concurrency: int = 1,
        prefetch: int = 0,
        lease: Duration | None = None,
        grace: Duration = 25,
        robot: str | None = None,
    ) -> None:
        if concurrency < 1 or prefetch < 0 or concurrency + prefetch > _MAX_CLAIMED:
            raise ValueError(f"concurrency must be 1 or more, prefetch 0 or more, and their sum at most {_MAX_CLAIMED}")
        self._queue = queue
        self._concurrency = concurrency
        self._prefetch = prefetch
        self._lease = lease
        self._grace = seconds("grace", grace)
        self._robot = robot
        self._handlers: dict[str | None, Handler] = {}
        self._shutdown = PerProcess(Shutdown)

    @overload
    def handler(self, name: str | None = None, /) -> Callable[[H], H]: ...
    @overload
    def handler(self, name: H, /) -> H: ...
    def handler(self, name: Any = None, /) -> Any:
        """Register a function for the jobs of a name, or without a name for all others. It returns the output."""
        if callable(name):
            return self.handler()(name)

        def register(function: H) -> H:
            if name in self._handlers:
                raise ValueError(f"there is already a handler for {name or 'all jobs'}; give each its own job name")
            self._handlers[name] = function
            return function

        return register

    def run(self, *, wait: Duration = FOREVER, wait_for_limits: bool = True) -> None:
        """Work until Ctrl+C, SIGTERM or `stop`, or until there has been nothing to do for `wait`.

        With `wait_for_limits`, go on while a limit holds ready items back. The queue's `remainder` says what is left.
        """
        if not self._handlers:
            raise ValueError("the worker has no handlers; decorate a function with @worker.handler")
        wait = seconds("wait", wait)
        names = None if None in self._handlers else sorted(filter(None, self._handlers))
        with self._shutdown.get() as shutdown:
            session = Session(self._queue._http, self._queue._path, self._robot, self._lease, names, self._concurrency)
            try:
                intake = Intake(self._queue, session, wait, wait_for_limits)
                Pool(session, shutdown, self._call, self._concurrency, self._prefetch).run(intake, self._grace)
            finally:
                self._shutdown.set(Shutdown())
                # A thread cannot be killed, so an item that is still running must not be offered to others yet.
                session.close(release=False)

    def stop(self) -> None:
        """Begin a graceful shutdown. Safe to call from any thread and from a signal handler."""
        self._shutdown.get().requested = True

    def _call(self, item: Item) -> None:
        output = (self._handlers.get(item.name) or self._handlers[None])(item)
        if inspect.iscoroutine(output):
            output = asyncio.run(_within_timeout(item, output) if item.timeout_at else output)
        if output is not None:
            item.output = output


async def _within_timeout(item: Item, handler: Coroutine[Any, Any, Any]) -> Any:
    """`asyncio.run` cancels the handler once this has raised."""
    task = asyncio.create_task(handler)
    await asyncio.wait([task], timeout=item._time_left())
    if not task.done():
        raise AttemptTimedOut(f"{item.id} has timed out")
    return task.result()
