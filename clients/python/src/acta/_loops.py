"""Chooses the event loop of each async handler, and keeps a blocking `result` from stopping the job that it awaits."""

import asyncio
import logging
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field

from ._errors import ActaError
from ._process import PerProcess

logger = logging.getLogger("acta")

_WARNING_INTERVAL = 60.0
_ADVICE = "use `await AsyncClient.result(...)` or a task's `result_async`"


@dataclass(eq=False)
class Run:
    """One call of a handler. `main` learns whether it has a loop to itself."""

    job_id: str
    # The queue and the job name.
    handler: tuple[str, str | None]
    main: Callable[[bool], Awaitable[None]]
    context: Context = field(default_factory=copy_context)


_current_run: ContextVar[Run] = ContextVar("acta.run")


class Loops:
    def __init__(self) -> None:
        # The applications' loops on which workers are running.
        self.borrowed: list[asyncio.AbstractEventLoop] = []
        self._lock = threading.Lock()
        # The loop of the other workers. Their handlers may share connections, from run to run.
        self._background: asyncio.AbstractEventLoop | None = None
        self._is_blocked = False
        self._blocking_handlers: set[tuple[str, str | None]] = set()
        # The runs that the background loop has not begun, and that can therefore still go elsewhere.
        self._pending: set[Run] = set()
        self._loop_of_job: dict[str, asyncio.AbstractEventLoop] = {}
        # A loop holds no strong references to tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._warned_at: dict[str, float] = {}

    def start(self, runs: list[Run], loop: asyncio.AbstractEventLoop | None) -> None:
        """From any thread. Without `loop`, use the background loop unless `result` has blocked it or would."""
        if loop is None:
            with self._lock:
                loop = self._background = self._background or _start_background_loop()
                apart = {run for run in runs if self._is_blocked or run.handler in self._blocking_handlers}
                runs = [run for run in runs if run not in apart]
                self._pending.update(runs)
            for run in apart:
                self._start_apart(run)
        loop.call_soon_threadsafe(self._create_tasks, runs)

    def block(self, job_id: str, is_endless: bool) -> Callable[[], None]:
        """Note that this thread waits for a job. Call the returned function when it no longer does."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return lambda: None
        if loop is not self._background and loop not in self.borrowed:
            return lambda: None
        if loop is self._background and (run := _current_run.get(None)):
            self._blocking_handlers.add(run.handler)
        if is_endless and self._loop_of_job.get(job_id) is loop:
            raise ActaError(f"result() would wait for ever, because it blocks the event loop of {job_id}; {_ADVICE}")
        if loop is not self._background:
            self.warn(
                "result() is blocking a worker's event loop, so no async handler can run on it, "
                "not even that of %s; " + _ADVICE,
                job_id,
            )
            return lambda: None
        self.warn("result() is blocking the shared event loop, so handlers start on loops of their own; " + _ADVICE)
        with self._lock:
            self._is_blocked, moved, self._pending = True, self._pending, set()
        for run in moved:
            self._start_apart(run)
        return self._unblock

    def warn(self, message: str, *arguments: object) -> None:
        """Log each kind of warning once in a while."""
        now = time.monotonic()
        if now - self._warned_at.get(message, -_WARNING_INTERVAL * 2) > _WARNING_INTERVAL:
            self._warned_at[message] = now
            logger.warning(message, *arguments)

    def _unblock(self) -> None:
        self._is_blocked = False

    def _create_tasks(self, runs: list[Run]) -> None:
        for run in runs:
            task = run.context.copy().run(asyncio.create_task, self._run_shared(run), name=f"acta-{run.job_id}")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _run_shared(self, run: Run) -> None:
        if asyncio.get_running_loop() is self._background:
            with self._lock:
                if run not in self._pending:
                    return
                self._pending.remove(run)
        await self._run(run, is_apart=False)

    def _start_apart(self, run: Run) -> None:
        def main() -> None:
            with suppress(SystemExit, KeyboardInterrupt):
                run.context.copy().run(asyncio.run, self._run(run, is_apart=True))

        threading.Thread(target=main, name=f"acta-loop-{run.job_id}", daemon=True).start()

    async def _run(self, run: Run, is_apart: bool) -> None:
        _current_run.set(run)
        self._loop_of_job[run.job_id] = asyncio.get_running_loop()
        try:
            await run.main(is_apart)
        finally:
            self._loop_of_job.pop(run.job_id, None)


def _start_background_loop() -> asyncio.AbstractEventLoop:
    def main() -> None:
        while not loop.is_closed():
            # A handler's own task may raise these, and they then reach the handler too.
            with suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()

    loop = asyncio.new_event_loop()
    threading.Thread(target=main, name="acta-loop", daemon=True).start()
    return loop


loops = PerProcess(Loops)
