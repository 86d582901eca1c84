"""Lets an async handler's branch wait, until the wait is over or the run has to end."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from ..attempt import Attempt
from ..replay_order import OpenWait
from . import races, steps
from .due_waits import DueWaits
from .waits import Wait

T = TypeVar("T")


async def resolve(attempt: Attempt, wait: Wait[T]) -> T:
    if rival := wait.rival:
        await attempt.calls.let_cancellations_arrive()
        attempt.stop_if_halted()
        if not attempt.pending.is_abandoned(rival):
            raise wait.name_clash()
    with wait.holding_name(), races.entering(attempt, wait.kind, wait.known_as) as racer:
        try:
            await _wait_until_over(attempt, wait, racer)
        except asyncio.CancelledError:
            attempt.pending.abandon(wait.key)
            if attempt.is_handlers_cancel(wait.scope):
                wait.note_cancel()
            raise
        return wait.hand_over()


async def in_turn(attempt: Attempt, method: Callable[[], T]) -> T:
    return await attempt.calls.run_in_turn(partial(attempt.in_thread, method))


async def _wait_until_over(attempt: Attempt, wait: Wait[T], racer: OpenWait) -> None:
    await steps.read_async(attempt)
    if wait.pass_if_cancelled():
        # It has lost a race, although it may be over by now. A question could also take a later wait's signal.
        await attempt.order.hold(attempt.calls, math.inf)
    failures = await steps.due_failures_async(attempt, wait.scope)
    while not await in_turn(attempt, partial(wait.is_over, failures)):
        racer.is_pending = True
        alarm = _due_waits(attempt).alarm_for(wait)
        await attempt.calls.wait_until_run_must_end(lambda: attempt.outcome is not None, alarm)
        if not alarm.done():
            attempt.pending.has_halted = True
            if attempt.calls.handler:
                attempt.calls.handler.note_suspension()
            raise attempt.leave()
    if wait.kind != "retry":  # The outcome of its step has a place of its own.
        await races.keep_place(attempt, racer)


def _due_waits(attempt: Attempt) -> DueWaits:
    loop = asyncio.get_running_loop()
    due_waits: DueWaits = attempt.calls.due_waits.get(loop) or DueWaits(attempt, loop)
    attempt.calls.due_waits[loop] = due_waits
    return due_waits
