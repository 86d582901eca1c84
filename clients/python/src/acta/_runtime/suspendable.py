"""Tasks that can wait inside a plain function, because each of their steps runs on a greenlet.

Only one behaviour needs this: an async handler on the background loop may call the blocking `Client.result` for a job
whose handler has already begun on that loop. Any task there may make the call, and none can move to a greenlet later.
"""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any

from greenlet import getcurrent, greenlet  # type: ignore[import-untyped]

Step = Callable[[], Any]
# Asked before each step of a task. The step is put off until the returned future is done.
Gate = Callable[[], "asyncio.Future[None] | None"]


def make_suspendable(loop: asyncio.AbstractEventLoop, gate: Gate) -> None:
    """Let the tasks that are created on `loop` from now on call `suspend`."""
    idle: list[_Runner] = []

    def create_task(loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> asyncio.Task[Any]:
        return asyncio.Task(_Driver(work, gate, idle) if asyncio.iscoroutine(work) else work, loop=loop, **options)

    loop.set_task_factory(create_task)


def can_suspend() -> bool:
    return isinstance(getcurrent(), _Runner)


def suspend(seconds: float) -> None:
    """Like `await asyncio.sleep(seconds)`, so it raises CancelledError if the task is cancelled."""
    sleep = asyncio.sleep(seconds)
    try:
        getcurrent().parent.switch((False, sleep.send(None), None))()
    finally:
        sleep.close()


class _Runner(greenlet):  # type: ignore[misc]
    """Runs one step after another. Each switch to the parent passes `(has_ended, awaited, error)`."""

    def run(self) -> None:
        while True:
            # No local variables, because they would keep the last task alive.
            self.outcome = _attempt(self.parent.switch(self.__dict__.pop("outcome", None)))


def _attempt(step: Step) -> tuple[bool, Any, BaseException | None]:
    try:
        return True, step(), None
    except BaseException as error:
        return True, None, error


def _raise(error: BaseException) -> None:
    raise error


class _Driver(Coroutine[Any, Any, Any]):
    """Stands between a task and its coroutine."""

    def __init__(self, work: Any, gate: Gate, idle: list[_Runner]) -> None:
        self._work = work
        self._gate = gate
        self._idle = idle
        self._suspended: _Runner | None = None
        self._put_off: Step | None = None

    def __getattr__(self, name: str) -> Any:
        """Debuggers and libraries such as AnyIO inspect a task's coroutine."""
        return getattr(self._work, name)

    def __await__(self) -> Generator[Any, Any, Any]:
        raise RuntimeError("this coroutine belongs to a task; await the task")

    def send(self, value: Any) -> Any:
        if self._suspended:
            return self._switch(self._suspended, lambda: None)
        return self._advance(self._put_off or partial(self._work.send, value))

    def throw(self, error: Any, *_: Any) -> Any:
        if self._suspended:
            return self._switch(self._suspended, partial(_raise, error))
        return self._advance(partial(self._work.throw, error))

    def close(self) -> None:
        self._work.close()

    def _advance(self, step: Step) -> Any:
        if (opening := self._gate()) is not None:
            self._put_off = step
            return next(opening.__await__())
        self._put_off = None
        if self._idle:
            return self._switch(self._idle.pop(), step)
        runner = _Runner()
        runner.switch()
        return self._switch(runner, step)

    def _switch(self, runner: _Runner, step: Step) -> Any:
        runner.parent = caller = getcurrent()
        runner.gr_context = caller.gr_context
        has_ended, awaited, error = runner.switch(step)
        self._suspended = None if has_ended else runner
        if has_ended:
            runner.gr_context = None
            self._idle.append(runner)
        if error is None:
            return awaited
        try:
            raise error
        finally:
            del error  # Its traceback holds this frame.
