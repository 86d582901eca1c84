"""Runs async handlers as tasks of one event loop, and cancels those that must stop."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress

from ._errors import ActaError, AttemptTimedOut
from ._item import Item
from ._outcome import RELEASE, Suspend
from ._process import PerProcess
from ._shutdown import Shutdown

_WATCH_INTERVAL = 0.05


class _BackgroundLoop:
    """The loop of the workers that are not given one. Their handlers may share connections, from run to run."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None

    def get(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                threading.Thread(target=self._run, args=[self._loop], name="acta-loop", daemon=True).start()
            return self._loop

    @staticmethod
    def _run(loop: asyncio.AbstractEventLoop) -> None:
        while not loop.is_closed():
            # A handler's own task may raise these, and they then reach the handler too.
            with suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()


_background = PerProcess(_BackgroundLoop)


class Coroutines:
    def __init__(self, loop: asyncio.AbstractEventLoop | None, shutdown: Shutdown) -> None:
        self._given_loop = loop
        self._shutdown = shutdown
        # These are used only on the loop, which holds no strong references to tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._watched: dict[Item, asyncio.Task[object]] = {}
        self._reasons: dict[Item, ActaError] = {}
        self._timer: asyncio.TimerHandle | None = None

    @property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return self._given_loop or _background.get().get()

    def start(
        self,
        items: list[Item],
        handle: Callable[[Item], Awaitable[None]],
        finish: Callable[[Item, BaseException | None], None],
    ) -> None:
        """From any thread, start a task for each item."""

        async def run(item: Item) -> None:
            finish(item, await self._supervise(item, handle(item)))

        def create_tasks() -> None:
            for item in items:
                task = asyncio.create_task(run(item), name=f"acta-{item.id}")
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

        self._loop.call_soon_threadsafe(create_tasks)

    def wait(self, item: Item, work: Awaitable[None]) -> None:
        """From a handler's thread, run the awaitable that the handler has returned."""
        if error := asyncio.run_coroutine_threadsafe(self._supervise(item, work), self._loop).result():
            raise error

    async def _supervise(self, item: Item, work: Awaitable[None]) -> BaseException | None:
        """Return what `work` raised. A cancellation counts as the reason for it."""
        task = asyncio.current_task()
        assert task is not None
        self._watched[item] = task
        self._timer = self._timer or task.get_loop().call_later(_WATCH_INTERVAL, self._watch)
        error = None
        try:
            await work
        except BaseException as raised:
            error = raised
        self._watched.pop(item, None)
        reason = self._reasons.pop(item, None)
        if isinstance(reason, AttemptTimedOut) or (reason and isinstance(error, asyncio.CancelledError)):
            return reason
        if isinstance(error, asyncio.CancelledError):
            # A loop that ends cancels all its tasks at once. Let the worker's own task see that first.
            await asyncio.sleep(0)
            if self._shutdown.requested:
                return Suspend(RELEASE)
        return error

    def _watch(self) -> None:
        for item, task in list(self._watched.items()):
            if item._outcome is None and (reason := item._reason_to_stop()):
                del self._watched[item]
                self._reasons[item] = reason
                task.cancel(str(reason))
        self._timer = asyncio.get_running_loop().call_later(_WATCH_INTERVAL, self._watch) if self._watched else None
