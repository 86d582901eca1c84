"""Runs hooks around a piece of work. A hook is a generator, so the same one serves blocking and async work.

`contextlib` would not do: it assigns to an exception's traceback, which a frozen dataclass refuses.
"""

import inspect
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from types import AsyncGeneratorType, GeneratorType
from typing import Any, Protocol

from .._model.errors import ActaError, Cancelled, LeaseLost, Suspend, ungroup
from .._runtime.logger import logger
from .._runtime.stages import complete

Hook = Callable[..., Any]

ASYNC_ENQUEUE = "cannot be async; write `def enqueue(self, queue, items)`, which serves both clients"


class Subject(Protocol):
    """Holds the work's output, which each hook gets from its `yield` and may replace."""

    output: Any


class Around:
    def __init__(self, hooks: Sequence[Hook], subject: Subject, *arguments: Any) -> None:
        self._hooks = hooks
        self._subject = subject
        self._arguments = arguments
        self._entered: list[Any] = []
        self._error: BaseException | None = None

    def run(self, work: Callable[[], None]) -> None:
        if self.enter():
            try:
                work()
            except BaseException as error:
                self._error = error
        complete(self._leave())
        self._raise()

    async def run_async(self, work: Callable[[], Awaitable[None]], can_await: bool = True) -> None:
        await self._enter(can_await)
        if self._error is None:
            try:
                await work()
            except BaseException as error:
                self._error = error
        await self._leave()
        self._raise()

    def enter(self) -> bool:
        """Return whether the work may run. `leave` must follow either way."""
        complete(self._enter(can_await=False))
        return self._error is None

    def leave(self, error: BaseException | None) -> BaseException | None:
        """Take what the work has raised, and return what the hooks make of it."""
        if error is not None:
            self._error = error
        complete(self._leave())
        return self._error

    def _raise(self) -> None:
        try:
            if self._error is not None:
                raise self._error
        finally:
            self._error = None  # Its traceback holds this object.

    async def _enter(self, can_await: bool) -> None:
        try:
            for hook in self._hooks:
                if (steps := hook(*self._arguments)) is None:
                    continue
                if isinstance(steps, GeneratorType):
                    has_ended = next(steps, steps) is steps
                elif can_await and isinstance(steps, AsyncGeneratorType):
                    has_ended = await anext(steps, steps) is steps
                else:
                    raise _unusable(hook, steps)
                if has_ended:
                    raise ActaError(f"{name_of(hook)} ended before its `yield`; yield to go on, or raise to refuse")
                self._entered.append(steps)
        except BaseException as error:
            self._error = error

    async def _leave(self) -> None:
        while self._entered:
            steps = self._entered.pop()
            frames = getattr(self._error, "__traceback__", None)
            has_failed = self._error is not None and not isinstance(ungroup(self._error), Suspend)
            try:
                if isinstance(steps, AsyncGeneratorType):
                    await self._resume_async(steps, has_failed)
                else:
                    self._resume(steps, has_failed)
            except BaseException as error:
                if error is self._error:  # Hooks that only re-raise it would bury the handler's frames.
                    error.with_traceback(frames)
                elif self._error is not None and not has_failed and isinstance(error, Exception):
                    # The hook probably expected an output. Keeping its error would turn every wait into a failure.
                    logger.warning("%s failed after its job had begun to wait", name_of(steps), exc_info=error)
                elif not _wraps_stop(error, self._error):
                    self._error = error

    def _resume(self, steps: Any, has_failed: bool) -> None:
        try:
            steps.throw(self._error) if has_failed else steps.send(self._subject.output)
        except StopIteration as end:
            if end.value is not None and (self._error is None or _is_recoverable(self._error)):
                self._subject.output, self._error = end.value, None
        else:
            steps.close()
            raise _second_yield(steps) from self._error

    async def _resume_async(self, steps: Any, has_failed: bool) -> None:
        with suppress(StopAsyncIteration):
            await (steps.athrow(self._error) if has_failed else steps.asend(self._subject.output))
            await steps.aclose()
            raise _second_yield(steps) from self._error


def name_of(hook: object) -> str:
    return getattr(hook, "__qualname__", None) or repr(hook)


def _unusable(hook: Hook, result: object) -> TypeError:
    if inspect.isasyncgenfunction(hook):
        return TypeError(f"{name_of(hook)} is async, so it needs an async handler; define it with `def`")
    # Only an enqueue hook can be a plain function, which may be a decorator's around an async one.
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result) or inspect.isasyncgen(result):
        return TypeError(f"{name_of(hook)} {ASYNC_ENQUEUE}")
    return TypeError(f"{name_of(hook)} returned a {type(result).__name__}; change the items in place")


def _second_yield(steps: object) -> ActaError:
    return ActaError(f"{name_of(steps)} yielded twice; a hook must yield once")


def _wraps_stop(error: BaseException, thrown: BaseException | None) -> bool:
    """Whether `error` wraps a thrown StopIteration or StopAsyncIteration, as a generator's RuntimeError does."""
    return isinstance(thrown, StopIteration | StopAsyncIteration) and error.__cause__ is thrown


def _is_recoverable(error: BaseException) -> bool:
    return isinstance(error, Exception) and not isinstance(ungroup(error), Cancelled | LeaseLost)
