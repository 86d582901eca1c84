"""Chooses the event loop of each async handler, and keeps a blocking `result` from stopping the job that it awaits."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field

from .._model.errors import ActaError
from .._model.request import Pause
from .clock import monotonic, new_event_loop
from .logger import logger
from .process import PerProcess
from .suspendable import can_suspend, make_suspendable, suspend
from .threads import wake

_WARNING_INTERVAL = 60.0
# How long a blocking `result` pauses the other handlers of the background loop. One of them might block on a thread
# lock that the caller holds, but one might also have the slot, lane or connection that the awaited job needs.
_HOLD = 30.0
_HOLD_IF_UNCLAIMED = 2.0
_ADVICE = "use `await AsyncClient.result(...)` or a task's `result_async`"


@dataclass(eq=False)
class Run:
    """One call of a handler. The argument of `main` says whether the call has an event loop to itself."""

    job_ids: list[str]
    # The queue and the job name.
    handler: tuple[str, str | None]
    main: Callable[[bool], Awaitable[None]]
    context: Context = field(default_factory=copy_context)
    is_running: bool = False


@dataclass(eq=False)
class Wait:
    """One call of a blocking `result`, on any thread."""

    job_id: str
    is_endless: bool
    # The jobs whose async handler has made the call.
    callers: list[str]
    blocks_background: bool
    is_suspended: bool
    holds_others: bool = True
    thread: int = field(default_factory=threading.get_ident)
    since: float = field(default_factory=monotonic)
    last_seen_claimed: float = field(default_factory=monotonic)


_current_run: ContextVar[Run] = ContextVar("acta.run")


def jobs_of(context: Context) -> list[str]:
    """The jobs of the async handler from which a context descends."""
    run = context.get(_current_run)
    return run.job_ids if run else []


class Loops:
    def __init__(self) -> None:
        # The applications' loops on which workers are running.
        self.borrowed: list[asyncio.AbstractEventLoop] = []
        self._lock = threading.Lock()
        # The loop of the workers that have not borrowed one. Their handlers may share connections from run to run.
        # It is None until a handler needs it.
        self.background: asyncio.AbstractEventLoop | None = None
        self._waits: set[Wait] = set()
        # What the paused tasks of the background loop await.
        self._held: list[asyncio.Future[None]] = []
        self._blocking_handlers: set[tuple[str, str | None]] = set()
        # The runs that the background loop has not begun, and that can therefore still go elsewhere.
        self._pending: set[Run] = set()
        self._loop_of_job: dict[str, asyncio.AbstractEventLoop] = {}
        # A loop holds no strong references to tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._warned_at: dict[str, float] = {}

    @property
    def has_waits(self) -> bool:
        """Whether a blocking `result` is waiting."""
        return bool(self._waits)

    def is_waiting_on(self, thread: int) -> bool:
        return any(wait.thread == thread and not wait.is_suspended for wait in self._waits.copy())

    def start(self, runs: list[Run], loop: asyncio.AbstractEventLoop | None) -> None:
        """From any thread. Without `loop`, use the background loop unless `result` has blocked it or would."""
        if loop is None:
            with self._lock:
                loop = self.background = self.background or self._start_background()
                is_blocked = any(wait.blocks_background for wait in self._waits)
                apart = {run for run in runs if is_blocked or run.handler in self._blocking_handlers}
                runs = [run for run in runs if run not in apart]
                self._pending.update(runs)
            for run in apart:
                self._start_apart(run)
        loop.call_soon_threadsafe(self._create_tasks, runs)

    def begin_wait(self, job_id: str, is_endless: bool) -> Wait:
        """Note that this thread waits for a job, until `end_wait`."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            loop = None
        run = _current_run.get(None) if loop else None
        on_background = loop is not None and loop is self.background
        wait = Wait(job_id, is_endless, run.job_ids if run else [], on_background, on_background and can_suspend())
        if on_background and run:
            self._blocking_handlers.add(run.handler)
        if is_endless and loop and self._loop_of_job.get(job_id) is loop:
            if not wait.is_suspended:
                raise ActaError(
                    f"result() would wait for ever, because it blocks the event loop of {job_id}; {_ADVICE}"
                )
            if self._is_circular(wait):
                raise ActaError(f"result() would wait for ever, because {job_id} cannot finish before this handler")
        if on_background:
            self.warn("result() is blocking the shared event loop, so handlers start on loops of their own; " + _ADVICE)
        elif loop in self.borrowed:
            self.warn(
                "result() is blocking a worker's event loop, so no async handler can run on it, "
                "not even that of %s; " + _ADVICE,
                job_id,
            )
        moved: set[Run] = set()
        with self._lock:
            self._waits.add(wait)
            if on_background:
                moved, self._pending = self._pending, set()
        try:
            for run in moved:
                self._start_apart(run)
        except BaseException:
            self.end_wait(wait)
            raise
        return wait

    def sleep(self, wait: Wait | None, pause: Pause) -> None:
        """Pass the time between two polls. The background loop meanwhile runs the handlers of awaited jobs."""
        if not (wait and wait.is_suspended):
            time.sleep(pause.seconds)
            return
        now = monotonic()
        if pause.is_claimed:
            wait.last_seen_claimed = now
        # The pause before a timeout names no job.
        if pause.job_id and (now - wait.since > _HOLD or now - wait.last_seen_claimed > _HOLD_IF_UNCLAIMED):
            wait.holds_others = False
        self._wake_held()
        suspend(pause.seconds)

    def end_wait(self, wait: Wait) -> None:
        with self._lock:
            self._waits.remove(wait)
        if wait.is_suspended:
            self._wake_held()

    def warn(self, message: str, *arguments: object) -> None:
        """Log each kind of warning once in a while."""
        now = monotonic()
        if now - self._warned_at.get(message, -_WARNING_INTERVAL * 2) > _WARNING_INTERVAL:
            self._warned_at[message] = now
            logger.warning(message, *arguments)

    def _is_circular(self, wait: Wait) -> bool:
        with self._lock:
            endless = [other for other in self._waits if other.is_endless]
        reached = {wait.job_id}
        while further := {other.job_id for other in endless if reached.intersection(other.callers)} - reached:
            reached |= further
        return not reached.isdisjoint(wait.callers)

    def _hold(self) -> asyncio.Future[None] | None:
        """Pause the current task of the background loop while `result` waits there for other jobs than the task's."""
        if not self._waits or not (run := _current_run.get(None)) or not run.is_running:
            return None
        with self._lock:
            holds = [wait.holds_others for wait in self._waits if wait.is_suspended]
            if not holds or not all(holds) or any(wait.job_id in run.job_ids for wait in self._waits):
                return None
        self._held.append(asyncio.get_running_loop().create_future())
        return self._held[-1]

    def _wake_held(self) -> None:
        """Have the paused tasks ask again whether they may go on."""
        held, self._held = self._held, []
        wake(held)

    def _start_background(self) -> asyncio.AbstractEventLoop:
        def main() -> None:
            while not loop.is_closed():
                # A task that a handler has created may raise these. They reach the handler too, so the loop goes on.
                with suppress(SystemExit, KeyboardInterrupt):
                    loop.run_forever()

        loop = new_event_loop()
        make_suspendable(loop, self._hold)
        threading.Thread(target=main, name="acta-loop", daemon=True).start()
        return loop

    def _create_tasks(self, runs: list[Run]) -> None:
        for run in runs:
            task = run.context.copy().run(asyncio.create_task, self._run_shared(run), name=f"acta-{run.job_ids[0]}")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _run_shared(self, run: Run) -> None:
        if asyncio.get_running_loop() is self.background:
            with self._lock:
                if run not in self._pending:
                    return
                self._pending.remove(run)
        await self._run(run, is_apart=False)

    def _start_apart(self, run: Run) -> None:
        def main() -> None:
            with suppress(SystemExit, KeyboardInterrupt):
                run.context.copy().run(asyncio.run, self._run(run, is_apart=True))

        threading.Thread(target=main, name=f"acta-loop-{run.job_ids[0]}", daemon=True).start()

    async def _run(self, run: Run, is_apart: bool) -> None:
        _current_run.set(run)
        run.is_running = True
        self._loop_of_job.update(dict.fromkeys(run.job_ids, asyncio.get_running_loop()))
        try:
            await run.main(is_apart)
        finally:
            run.is_running = False
            for job_id in run.job_ids:
                self._loop_of_job.pop(job_id, None)


loops = PerProcess(Loops)
