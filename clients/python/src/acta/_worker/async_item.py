"""A claimed job's methods as coroutines."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Iterator
from datetime import datetime
from functools import partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, NoReturn, ParamSpec, TypedDict, TypeVar, overload

from typing_extensions import Unpack

from .._attachments.attachment import Attachment, Content, FilePath, Writable
from .._items.options import NewItem
from .._model.wire import FOREVER, Duration
from .._model.workflow import ChildCounts, JobResult, LinkStatus, Spawned
from .._producing.producer import BaseQueue
from .attempt import Attempt
from .waits import async_waits, emitting, family, misuse, steps, waits
from .waits.hold import Held, hold
from .waits.plain_step import PlainStep
from .waits.retries import Backoff, Errors, StepOptions
from .waits.spawning import Spawn
from .waits.transactional import TransactionalStep

if TYPE_CHECKING:
    from .item import Item

P = ParamSpec("P")
T = TypeVar("T")


class _Options(TypedDict, total=False):
    max_attempts: int | None
    backoff: Backoff
    timeout: Duration | None
    errors: Errors
    limit: str | None
    cost: int | None


def _must_be_awaited(
    method: Callable[Concatenate[AsyncItem, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncItem, P], Coroutine[Any, Any, T]]:
    @wraps(method)
    def call(self: AsyncItem, /, *args: P.args, **options: P.kwargs) -> Coroutine[Any, Any, T]:
        return self._attempt.calls.expect(f"item.aio.{method.__name__}", method(self, *args, **options))

    return call


class AsyncItem:
    """`item.aio`: each method does what the one of that name in `Item` does, and waits without blocking the loop.

    The plain methods work in an async handler too, but each of their requests blocks the loop. The attempt fails if a
    step, wait, spawn, transfer or settle is never awaited, as in a plain `def` handler.

    For parallel branches, use these methods under `asyncio.gather`, a `TaskGroup` or `asyncio.wait`. A wait ends the
    run once no branch has a call of `item.aio` in progress, so put a branch's other slow work into steps. From then on
    no step starts and the job cannot succeed, even under `return_exceptions=True`. Give each branch's steps and waits
    their own names, and cancel the loser of a race before you use its name again. Otherwise the job fails for good with
    the code `step-name-clash`, even if the calls do not overlap. A later run gets the steps' outcomes in their first
    order. A step that has lost a race against your own timer loses it again, if another step or a wait has followed.

    While a step is running, or nothing awaits the wait's task, the run goes on. The wait then ends in the process;
    a signal can take 10 seconds to be noticed. If a wait has raised in another task, the handler is cancelled once a
    wait is due and no step is running. It first gets the worker's `grace` if any of its tasks has been resumed since,
    or if its batch has jobs that are not waiting. Those jobs then run again.

    If a handler raises while steps are running, as under `gather`, they finish and are saved before the job is settled.
    A `TaskGroup` or `wait_for` cancels its steps. If the handler then goes on, such a step never returns in a later
    run, so that it is cancelled again. The step's `timeout` option spares later runs that wait.
    """

    def __init__(self, item: Item, attempt: Attempt) -> None:
        self._item = item
        self._attempt = attempt

    async def check(self) -> None:
        await self._attempt.check_async()

    async def start(self) -> None:
        await self._attempt.in_thread(self._item.start)

    async def progress(self, text: str) -> None:
        await self._attempt.in_thread(self._item.progress, text)

    async def log(self, text: str) -> None:
        await self._attempt.in_thread(self._item.log, text)

    def emit(self, value: Any, *, stream: str | None = None) -> Coroutine[Any, Any, None]:
        return self._make_room(is_full=emitting.emit(self._attempt, value, stream))

    async def _make_room(self, is_full: bool) -> None:
        if is_full:
            await self._attempt.in_thread(self._attempt.flush_stream)

    @overload
    def step(
        self, name: str, work: Callable[[], Awaitable[T]], **options: Unpack[_Options]
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def step(self, name: str, work: Callable[[], T], **options: Unpack[_Options]) -> Coroutine[Any, Any, T]: ...
    @misuse.ends_run
    def step(
        self,
        name: str,
        work: Callable[[], Any],
        *,
        max_attempts: int | None = None,
        backoff: Backoff = None,
        timeout: Duration | None = None,
        errors: Errors = (),
        limit: str | None = None,
        cost: int | None = None,
    ) -> Coroutine[Any, Any, Any]:
        """`work` runs on the event loop."""
        options = StepOptions(max_attempts, backoff, timeout, errors, limit, cost)
        return PlainStep(self._attempt, name, work, options).run_async()

    @overload
    def step_in(
        self, connection: Any, name: str, work: Callable[[], Awaitable[T]], **options: Unpack[_Options]
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def step_in(
        self, connection: Any, name: str, work: Callable[[], T], **options: Unpack[_Options]
    ) -> Coroutine[Any, Any, T]: ...
    @misuse.ends_run
    def step_in(
        self,
        connection: Any,
        name: str,
        work: Callable[[], Any],
        *,
        max_attempts: int | None = None,
        backoff: Backoff = None,
        timeout: Duration | None = None,
        errors: Errors = (),
        limit: str | None = None,
        cost: int | None = None,
    ) -> Coroutine[Any, Any, Any]:
        """For asyncpg, and the async connections and sessions of psycopg and SQLAlchemy.

        Django has no async transactions. Put `transaction.atomic()` and `item.step_in` into a plain function, and await
        that with `sync_to_async`.

        A wait in another branch gives the transaction 3 seconds after the step to commit, and then ends the run.
        """
        options = StepOptions(max_attempts, backoff, timeout, errors, limit, cost)
        return TransactionalStep(self._attempt, connection, name, work, options, is_async=True).run_async()

    # A wait is created at the call and not at the `await`, because the order of the calls is part of its identity.
    @misuse.needs_name('item.aio.sleep(60, step="pause")')
    @_must_be_awaited
    def sleep(self, duration: datetime | Duration, *, step: str) -> Coroutine[Any, Any, None]:
        return async_waits.resolve(self._attempt, waits.Sleep(self._attempt, duration, step))

    @misuse.needs_name('item.aio.wait_signal("paid", step="payment")')
    @_must_be_awaited
    def wait_signal(self, name: str, timeout: Duration = FOREVER, *, step: str) -> Coroutine[Any, Any, Any]:
        return async_waits.resolve_signals(self._attempt, waits.SignalWait(self._attempt, name, timeout, step))

    @misuse.needs_name('item.aio.take_signals("say", step="inbox")')
    @_must_be_awaited
    def take_signals(self, name: str, *, step: str) -> Coroutine[Any, Any, list[Any]]:
        return async_waits.resolve_signals(self._attempt, waits.Inbox(self._attempt, name, step))

    @misuse.ends_run
    @_must_be_awaited
    async def hold_limit(self, until: datetime | Duration, *, limit: str | None = None) -> NoReturn:
        limit = self._attempt.history.scope.limit if limit is None else limit
        end = await self._attempt.in_thread(hold, self._attempt, until, limit)
        await self._attempt.calls.let_others_go_on()  # Other branches could not save their steps afterwards.
        raise Held(self._attempt, end, limit)

    @misuse.ends_run
    @_must_be_awaited
    async def patched(self, name: str) -> bool:
        attempt = self._attempt
        ask = partial(waits.patched, attempt, name, await steps.due_failures_async(attempt, attempt.history.scope))
        if (answer := await async_waits.in_turn(attempt, partial(ask, is_last_look=False))) is not None:
            return answer
        # The steps that this run has not come to yet may be those of other branches.
        await attempt.calls.let_others_go_on()
        return bool(await async_waits.in_turn(attempt, ask))

    @misuse.ends_run
    def spawn(
        self,
        step: str,
        items: Iterable[NewItem],
        *,
        queue: str | BaseQueue | None = None,
        detached: bool = False,
        errors: Errors = (),
    ) -> Coroutine[Any, Any, Spawned]:
        return Spawn(self._attempt, step, items, queue, detached, errors).run_async("item.aio.spawn")

    @misuse.needs_name('item.aio.wait_for_children(step="children")')
    @_must_be_awaited
    def wait_for_children(self, *, step: str) -> Coroutine[Any, Any, AsyncChildren]:
        async def wait_for_children(wait: waits.ChildrenWait) -> AsyncChildren:
            return AsyncChildren(self, await async_waits.resolve(self._attempt, wait))

        return wait_for_children(waits.ChildrenWait(self._attempt, step))

    def dependencies(self, status: LinkStatus | None = None) -> AsyncIterator[JobResult]:
        return self._read(family.related_pages(self._attempt, "dependencies", status=status))

    async def attachments(self) -> list[Attachment]:
        return await self._attempt.in_thread(self._item.attachments)

    @_must_be_awaited
    async def download(self, folder: FilePath, *files: str | Attachment) -> list[Path]:
        return await self._attempt.in_thread(self._item.download, folder, *files)

    @_must_be_awaited
    async def download_to(self, file: str | Attachment, stream: Writable) -> None:
        await self._attempt.in_thread(self._item.download_to, file, stream)

    async def read_attachment(self, file: str | Attachment) -> bytes:
        return await self._attempt.in_thread(self._item.read_attachment, file)

    @_must_be_awaited
    async def attach(self, file: FilePath | Content, name: str | None = None) -> Attachment:
        return await self._attempt.in_thread(self._item.attach, file, name)

    @_must_be_awaited
    async def succeed(self, output: Any = None) -> None:
        await self._attempt.calls.wait_for_steps()
        await self._attempt.in_thread(self._item.succeed, output)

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
        await self._attempt.calls.wait_for_steps()
        await self._attempt.in_thread(
            self._item.fail, message, business=business, code=code, details=details, retry_after=retry_after
        )

    @_must_be_awaited
    async def release(self) -> None:
        await self._attempt.calls.wait_for_steps()
        await self._attempt.in_thread(self._item.release)

    async def _read(self, pages: Iterator[list[JobResult]]) -> AsyncIterator[JobResult]:
        while (page := await self._attempt.in_thread(lambda: next(pages, None))) is not None:
            for result in page:
                yield result


class AsyncChildren:
    """`Children`, whose results are read with `async for`."""

    def __init__(self, item: AsyncItem, children: family.Children) -> None:
        self._children = children
        self._item = item

    @property
    def counts(self) -> ChildCounts:
        return self._children.counts

    def results(self, status: LinkStatus | None = None) -> AsyncIterator[JobResult]:
        return self._item._read(self._children._pages(self.counts.total, status))
