"""Keeps an item from being settled before its coroutines have run."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any, TypeVar

from ._errors import ActaError, UnsavableResult

T = TypeVar("T")

_is_in_step: ContextVar[bool] = ContextVar("acta.is_in_step", default=False)


class AsyncCalls:
    def __init__(self) -> None:
        self._expected: list[tuple[str, Coroutine[Any, Any, Any]]] = []
        # Each running step's end, with what it raised, and the task that awaits the step.
        self._steps: dict[Future[BaseException | None], asyncio.Task[Any] | None] = {}
        self._has_ended = False

    @property
    def has_running_steps(self) -> bool:
        return bool(self._steps)

    def expect(self, what: str, call: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Note a call without which the job must not succeed."""
        self._expected.append((what, call))
        return call

    def find_forgotten(self) -> ActaError | None:
        forgotten = self._unstarted()
        for _, call in forgotten:
            call.close()
        if not forgotten:
            return None
        return ActaError(f"{forgotten[0][0]} is async and was never awaited; await it, in an `async def` handler")

    async def run_step(self, step: Callable[[], Awaitable[T]]) -> T:
        if self._has_ended:
            raise ActaError("the handler has ended, so a task that it left behind cannot start a step")
        end: Future[BaseException | None] = Future()
        end.set_running_or_notify_cancel()  # A waiter that is cancelled must not cancel it.
        self._steps[end], was_in_step, error = asyncio.current_task(), _is_in_step.get(), None
        _is_in_step.set(True)
        try:
            return await step()
        except BaseException as raised:
            error = raised
            raise
        finally:
            _is_in_step.set(was_in_step)
            del self._steps[end]
            end.set_result(error)

    def cancel_steps(self, handler: asyncio.Task[Any], reason: str) -> None:
        """Cancel the handler, and the steps that it no longer awaits. All at once, so that each task sees one error."""
        for task in {handler, *filter(None, list(self._steps.values()))}:
            if task.get_loop() is handler.get_loop():
                task.cancel(reason)
            else:
                task.get_loop().call_soon_threadsafe(task.cancel, reason)

    async def wait_for_steps(self) -> None:
        """`gather` leaves the other steps running when one raises. Even a cancelled step may be saving its result."""
        if _is_in_step.get():
            return
        interruption: BaseException | None = None
        if self._unstarted():  # A task may have been created for it just now.
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError as cancelled:
                interruption = cancelled
        while ends := list(self._steps):
            try:
                await asyncio.wait([asyncio.wrap_future(end) for end in ends])
            except asyncio.CancelledError as cancelled:
                interruption = interruption or cancelled
            for end in ends:
                if end.done() and isinstance(end.result(), UnsavableResult):
                    interruption = end.result()
        if interruption:
            raise interruption

    async def end(self) -> None:
        try:
            await self.wait_for_steps()
        finally:
            self._has_ended = True

    def _unstarted(self) -> list[tuple[str, Coroutine[Any, Any, Any]]]:
        return [entry for entry in self._expected if inspect.getcoroutinestate(entry[1]) == inspect.CORO_CREATED]
