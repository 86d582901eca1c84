"""A claimed job's methods as coroutines."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Iterator
from contextvars import copy_context
from functools import partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, overload

from . import _children, _steps
from ._attachment import Attachment, Content, FilePath, Writable
from ._job import NewItem
from ._wire import FOREVER, Duration
from ._workflow import ChildCounts, JobResult, LinkStatus, Spawned

if TYPE_CHECKING:
    from ._item import Item
    from ._queue import BaseQueue

P = ParamSpec("P")
T = TypeVar("T")


def _must_be_awaited(
    method: Callable[Concatenate[AsyncItem, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncItem, P], Coroutine[Any, Any, T]]:
    @wraps(method)
    def call(self: AsyncItem, /, *args: P.args, **options: P.kwargs) -> Coroutine[Any, Any, T]:
        return self._item._calls.expect(f"item.aio.{method.__name__}", method(self, *args, **options))

    return call


class AsyncItem:
    """`item.aio`: each method does what the one of that name in `Item` does, and waits without blocking the loop."""

    def __init__(self, item: Item) -> None:
        self._item = item

    async def check(self) -> None:
        if self._item._is_in_doubt():
            await self._call(self._item.check)
        elif reason := self._item._reason_to_stop():
            raise reason

    async def start(self) -> None:
        await self._call(self._item.start)

    async def progress(self, text: str) -> None:
        await self._call(self._item.progress, text)

    async def log(self, text: str) -> None:
        await self._call(self._item.log, text)

    @overload
    def step(self, name: str, work: Callable[[], Awaitable[T]]) -> Coroutine[Any, Any, T]: ...
    @overload
    def step(self, name: str, work: Callable[[], T]) -> Coroutine[Any, Any, T]: ...
    def step(self, name: str, work: Callable[[], Any]) -> Coroutine[Any, Any, Any]:
        """`work` runs on the event loop."""
        return self._track_step(name, partial(self._step, name, work))

    @_must_be_awaited
    async def sleep(self, duration: Duration) -> None:
        await self._call(self._item.sleep, duration)

    @_must_be_awaited
    async def wait_signal(self, name: str, timeout: Duration = FOREVER) -> Any:
        return await self._call(self._item.wait_signal, name, timeout)

    @_must_be_awaited
    async def spawn(
        self, step: str, items: Iterable[NewItem], *, queue: str | BaseQueue | None = None, detached: bool = False
    ) -> Spawned:
        return await self._call(self._item.spawn, step, items, queue=queue, detached=detached)

    @_must_be_awaited
    async def wait_for_children(self) -> AsyncChildren:
        return AsyncChildren(self, (await self._call(self._item.wait_for_children)).counts)

    def dependencies(self, status: LinkStatus | None = None) -> AsyncIterator[JobResult]:
        return self._read(_children.related_pages(self._item, "dependencies", status=status))

    async def attachments(self) -> list[Attachment]:
        return await self._call(self._item.attachments)

    @_must_be_awaited
    async def download(self, folder: FilePath, *files: str | Attachment) -> list[Path]:
        return await self._call(self._item.download, folder, *files)

    @_must_be_awaited
    async def download_to(self, file: str | Attachment, stream: Writable) -> None:
        await self._call(self._item.download_to, file, stream)

    async def read_attachment(self, file: str | Attachment) -> bytes:
        return await self._call(self._item.read_attachment, file)

    @_must_be_awaited
    async def attach(self, file: FilePath | Content, name: str | None = None) -> Attachment:
        return await self._call(self._item.attach, file, name)

    @_must_be_awaited
    async def succeed(self, output: Any = None) -> None:
        await self._item._calls.wait_for_steps()
        await self._call(self._item.succeed, output)

    @_must_be_awaited
    async def fail(
        self,
        message: str,
        *,
        business: bool = False,
        code: str | None = None,
        details: Any = None,
        retry_after: Duration | None = None,
    ) -> None:
        await self._item._calls.wait_for_steps()
        await self._call(
            self._item.fail, message, business=business, code=code, details=details, retry_after=retry_after
        )

    @_must_be_awaited
    async def release(self) -> None:
        await self._item._calls.wait_for_steps()
        await self._call(self._item.release)

    def _await_step(self, name: str, saved_as: str, result: Awaitable[Any]) -> Coroutine[Any, Any, Any]:
        """For a step whose function has been called already."""
        return self._track_step(name, partial(self._finish_step, name, saved_as, result))

    def _track_step(self, name: str, step: Callable[[], Awaitable[T]]) -> Coroutine[Any, Any, T]:
        calls = self._item._calls
        return calls.expect(f"the step {name!r}", calls.run_step(step))

    async def _step(self, name: str, work: Callable[[], Any]) -> Any:
        item = self._item
        _steps.check_name(name)
        await self.check()
        saved = item._steps if item.fence == 1 else await self._call(lambda: item._steps)
        for saved_as in (name, _steps.AWAITED_PREFIX + name):
            if saved_as in saved:
                item._note_passed(name)
                return _steps.load(item, saved_as)
        return await self._finish_step(name, name, work())

    async def _finish_step(self, name: str, saved_as: str, result: Any) -> Any:
        value = await result if inspect.isawaitable(result) else result
        saving = self._call(_steps.save, self._item, saved_as, value)
        try:
            await asyncio.shield(saving)
        except asyncio.CancelledError:
            # The work is done. Releasing the job before its result is saved would repeat it.
            await asyncio.gather(saving, return_exceptions=True)
            raise
        self._item._note_passed(name)
        return _steps.load(self._item, saved_as)

    async def _read(self, pages: Iterator[list[JobResult]]) -> AsyncIterator[JobResult]:
        while (page := await self._call(lambda: next(pages, None))) is not None:
            for result in page:
                yield result

    def _call(self, method: Callable[..., T], /, *args: Any, **options: Any) -> asyncio.Future[T]:
        """Not on the loop's own executor, which requests that wait out an outage would use up."""
        self._item._session.owner.require(self._item.id)
        call = partial(copy_context().run, method, *args, **options)
        return asyncio.get_running_loop().run_in_executor(self._item._session.executor, call)


class AsyncChildren:
    """`Children`, whose results are read with `async for`."""

    def __init__(self, item: AsyncItem, counts: ChildCounts) -> None:
        self.counts = counts
        self._item = item

    def results(self, status: LinkStatus | None = None) -> AsyncIterator[JobResult]:
        pages = _children.related_pages(self._item._item, "children", first=self.counts.total, status=status)
        return self._item._read(pages if self.counts.total else iter(()))
