"""A worker's handlers, and the middleware around each call."""

import asyncio
import inspect
import pickle
from collections.abc import Awaitable, Callable
from contextvars import copy_context
from typing import Any

from .._hooks import tracing
from .._hooks.around import Around, Hook, name_of
from .._hooks.middleware import Chain
from .._model.errors import ungroup
from .._model.wire import NAME_RULE, is_name
from .attempt import Attempt
from .call import Call, Registration
from .django_hooks import is_in_use, own_orm_thread, renew_connections
from .handler_task import HandlerTask
from .item import Item, make_current
from .redefinition import is_redefinition
from .waits import emitting, run_end
from .waits.hold import Held

Handler = Callable[[Item], Any]
BatchHandler = Callable[[list[Item]], Any]
# Runs an awaitable for a thread that has no event loop.
Wait = Callable[[Call, Awaitable[None]], None]


class Handlers:
    def __init__(self, middleware: Chain) -> None:
        self.middleware = middleware
        # By whether they serve the failure queue, and by job name.
        self._all: dict[tuple[bool, str | None], Registration] = {}

    @property
    def has_batches(self) -> bool:
        return any(handler.size for handler in self._all.values())

    def add(self, name: str | None, handler: Registration, on_failure: bool = False) -> None:
        """It replaces an earlier definition of the same function."""
        old = self._all.get((on_failure, name))
        if old and not is_redefinition(_source_of(handler), _source_of(old)):
            kind = "an on-failure handler" if on_failure else "a handler"
            raise ValueError(f"there is already {kind} for {name or 'all jobs'}; give each its own job name")
        self._all[on_failure, name] = handler

    def names(self, on_failure: bool = False) -> list[str] | None:
        """The job names to claim, or None for all."""
        names = [name for kind, name in self._all if kind == on_failure]
        return None if None in names else sorted(filter(None, names))

    def of(self, attempt: Attempt) -> Registration:
        on_failure = attempt.holder.serves_failures
        return self._all.get((on_failure, attempt.name)) or self._all[on_failure, None]

    def obstacle(self, attempt: Attempt) -> str | None:
        return self.of(attempt).obstacle(attempt)

    def forbids_retry(self, attempt: Attempt) -> bool:
        return self.of(attempt).forbids_retry(attempt)

    def check(self) -> None:
        if not self._all:
            raise ValueError("the worker has no handlers; decorate a function with @worker.handler or @worker.task")
        if self.has_batches:
            self.middleware.require_batch_hooks()
        for (_, name), handler in self._all.items():
            if name and not is_name(name):
                raise ValueError(f"a handler has the invalid job name {name!r}: use {NAME_RULE}")
            for hook in self.middleware.handle_batch if handler.size else self.middleware.handle:
                if inspect.isasyncgenfunction(hook) and not handler.is_coroutine_function:
                    raise ValueError(
                        f"{name_of(hook)} is async, but the handler for {name or 'all jobs'} is not; "
                        "define the hook with `def`, which serves both kinds"
                    )

    def run(self, call: Call, wait: Wait, keeps_connections: bool = False) -> None:
        """The test driver sets `keeps_connections`, because a test may have a transaction on Django's connections."""

        def work() -> None:
            output = _invoke(call)
            if inspect.iscoroutine(output):  # The function turns out to be async, such as one under a decorator.
                around = Around([own_orm_thread] if is_in_use() else [], call, call)
                wait(call, around.run_async(lambda: _await(call, lambda: output)))
            else:
                call.accept(output)

        if call.is_async:
            return wait(call, self.run_async(call))
        if not call.is_shared:
            call.attempts[0].check()
            call.attempts[0].refuse_repeat()
        emitting.reopen(call.attempts)
        try:
            self._around(call, [renew_connections] if is_in_use() and not keeps_connections else []).run(work)
            if call.handler.size:
                call.accept_from_hooks()
        except BaseException as error:
            _keep_context(call)
            if call.is_shared and isinstance(held := ungroup(error), Held):
                held.extend_to(call.attempts)
            _prepare_end(call, error)
            raise
        _prepare_end(call, None)

    async def run_async(self, call: Call) -> None:
        first = call.attempts[0]
        if not call.is_shared:
            await first.check_async()
            first.refuse_repeat()
        if any(attempt.stream for attempt in call.attempts):
            await first.in_thread(emitting.reopen, call.attempts)
        try:
            around = self._around(call, [own_orm_thread] if is_in_use() else [])
            await around.run_async(lambda: _await(call, lambda: _invoke(call)))
            if call.handler.size:
                call.accept_from_hooks()
        except BaseException as error:
            _keep_context(call)
            if call.is_shared and isinstance(held := ungroup(error), Held):
                await first.in_thread(held.extend_to, call.attempts)
            await _prepare_end_async(call, error)
            raise
        await _prepare_end_async(call, None)

    def pickled(self) -> bytes:
        """For another process, which imports each function and class by its name."""
        for (_, name), handler in self._all.items():
            _check_pickle(handler, f"import the handler for {name or 'all jobs'}; define it with `def`")
        for member in self.middleware.members:
            advice = "keep locks and connections out of its attributes, and define its class"
            _check_pickle(member, f"copy the middleware {type(member).__name__}; {advice}")
        return pickle.dumps(self)

    def _around(self, call: Call, outer: list[Hook]) -> Around:
        call.begin()
        if call.handler.size:
            call.output = [None] * len(call.attempts)  # What the hooks get after a wait.
            return Around([*outer, tracing.handle_batch, *self.middleware.handle_batch], call, list(call.items))
        (item,) = call.items
        return Around([*outer, make_current, tracing.handle, *self.middleware.handle], item, item)


def _source_of(handler: Registration) -> object:
    """The function that the application has written. A task's handler is a method of the object that calls it."""
    return getattr(getattr(handler.function, "__self__", None), "task_function", handler.function)


def _invoke(call: Call) -> Any:
    if not call.handler.size:
        return call.handler.function(call.items[0])
    return call.handler.function(_FixedList(call.items))


class _FixedList(list[Item]):
    """Results are matched by position, so a handler that sorted its jobs would give each the outcome of another."""

    def _refuse(self, *_: Any, **__: Any) -> Any:
        raise TypeError("results must be in the order of the batch, so it cannot be changed; work on list(items)")

    sort = reverse = pop = remove = insert = __setitem__ = __delitem__ = _refuse


async def _await(call: Call, handler: Callable[[], Any]) -> None:
    task, has_raised = HandlerTask(call.attempts), True
    try:
        result = handler()
        call.accept(await result if inspect.isawaitable(result) else result)
        has_raised = False
    except asyncio.CancelledError:
        task.raise_if_interrupted()
        raise
    finally:
        task.detach()
        if not call.queue_worker.owner.forked:
            for attempt in call.attempts:
                await attempt.calls.end(has_raised)


def _prepare_end(call: Call, error: BaseException | None) -> None:
    for attempt in call.attempts:
        run_end.prepare(attempt, None if call.is_shared and attempt.pending.is_leaving else error)


async def _prepare_end_async(call: Call, error: BaseException | None) -> None:
    may_go_on = error is None or any(attempt.pending.is_leaving for attempt in call.attempts)
    has_events = any(attempt.stream and not attempt.outcome for attempt in call.attempts)
    if has_events or (may_go_on and any(map(run_end.has_work, call.attempts))):
        await call.attempts[0].in_thread(_prepare_end, call, error)


def _keep_context(call: Call) -> None:
    context = copy_context()
    for attempt in call.attempts:
        if attempt.stage != "sent":
            attempt.failure_log.context = context


def _check_pickle(value: object, need: str) -> None:
    try:
        pickle.loads(pickle.dumps(value))
    except Exception as error:
        raise ValueError(
            f"with isolation, a child process must {need} at the top level of a module ({error})"
        ) from None
