"""Ends the run of a handler that follows a wait's task without awaiting it, so that the driver can skip the wait.

A worker lets such a wait end in the process, which takes real time.
"""

import asyncio
from collections.abc import Awaitable
from types import FrameType
from typing import Any

from .._model.errors import ActaError
from .._runtime.clock import monotonic
from .._worker.branches import AsyncCalls
from .._worker.call import Call
from .._worker.handler_task import HandlerTask, awaited_by

# For how many seconds a handler may go on beside a pending wait, outside steps. Polling looks like any other work,
# so this must be longer than a test's slowest real work.
PATIENCE = 60.0
_TICK = 0.05
_PENDING_WAIT = AsyncCalls.wait_until_run_must_end.__code__

_Task = asyncio.Task[Any]


async def watching(call: Call, work: Awaitable[None]) -> None:
    bystanders = asyncio.all_tasks() - {asyncio.current_task()}
    watch = asyncio.create_task(_watch(call, bystanders))
    try:
        await work
    finally:
        watch.cancel()


async def _watch(call: Call, bystanders: set[_Task]) -> None:
    deadline = monotonic() + PATIENCE
    while True:
        await asyncio.sleep(_TICK)
        waiting = [each for each in call.attempts if not each.outcome and each.pending.outcome()["outcome"] == "wait"]
        handler = next((each.calls.handler for each in waiting if each.calls.handler), None)
        if handler and (followers := _followers(handler, asyncio.all_tasks() - bystanders - {asyncio.current_task()})):
            for attempt in waiting:
                attempt.pending.has_halted = True
                suspension = attempt.leave()
            handler.interrupt(suspension)
            for task in followers:  # The run would not end while one of them is in a step.
                task.cancel()
            return
        if not handler or handler.has_running_steps:
            deadline = monotonic() + PATIENCE
        elif monotonic() > deadline:
            problem = (
                f"the test kit cannot skip time while a handler runs, and that of {call} has gone on for {PATIENCE:g} "
                "seconds beside a pending wait; await the wait's task or cancel it, and put slow work into a step"
            )
            return handler.interrupt(ActaError(problem))


def _followers(handler: HandlerTask, tasks: set[_Task]) -> list[_Task]:
    """The tasks that are blocked on an event, a queue or a lock that a wait's task has, unless any task can go on."""
    stacks = {task: _frames(task) for task in tasks}
    waits = {task for task, frames in stacks.items() if any(frame.f_code is _PENDING_WAIT for frame in frames)}
    frames_of_waits = [frame for task in waits for frame in stacks[task]]
    frames_of_waits += [frame for task in handler.at_suspension if task.done() for frame in task.get_stack()]
    held = {id(value) for frame in frames_of_waits for value in frame.f_locals.values()}
    followers = []
    for task in tasks - waits:
        future = awaited_by(task)
        if not future or future.done() or not stacks[task]:
            return []
        innermost = stacks[task][-1]
        if _module(innermost) in ("asyncio.locks", "asyncio.queues") and id(innermost.f_locals.get("self")) in held:
            followers.append(task)
        elif not _awaits_tasks(future, innermost):
            return []
    return followers


def _frames(task: _Task) -> list[FrameType]:
    """Of the coroutines that the task is in, outermost first."""
    frames = []
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        frames.append(frame)
        coroutine = coroutine.cr_await
    return frames


def _awaits_tasks(future: asyncio.Future[Any], innermost: FrameType) -> bool:
    """Directly, or through `gather`, `wait`, `wait_for` or a `TaskGroup`."""
    if isinstance(future, asyncio.Task) or hasattr(future, "_children"):
        return True
    return _module(innermost) in ("asyncio.tasks", "asyncio.taskgroups") and innermost.f_code.co_name != "sleep"


def _module(frame: FrameType) -> str | None:
    return frame.f_globals.get("__name__")
