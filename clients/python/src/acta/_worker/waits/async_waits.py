"""Lets an async handler's branch wait, until the wait is over or the run has to end."""

from __future__ import annotations

import asyncio
import inspect
import math
from collections.abc import Callable, Coroutine
from contextvars import Context
from functools import partial
from typing import Any, TypeVar

from ..._hooks.tracing import Untraced
from ..._model.errors import ActaError, Suspend
from ..._runtime.clock import monotonic
from ..._runtime.logger import logger
from ..attempt import Attempt
from ..replay_order import PARTS_OF_STEP, OpenWait
from . import races, steps
from .waits import SignalWait, Wait

T = TypeVar("T")
_TICK = 0.1
_Waits = list[Wait[Any]]


def resolve_signals(attempt: Attempt, wait: Wait[T]) -> Coroutine[Any, Any, T]:
    """Like `resolve`, but a cancel also counts if the task never starts, or the handler goes on before it arrives."""

    checks = attempt.unsaved.cancel_checks

    def note_if(is_cancelled: Callable[[], bool]) -> None:
        if is_cancelled():
            checks.pop(wait.key, None)
            _note_cancel(attempt, wait)

    async def run() -> T:
        count_cancels = getattr(asyncio.current_task(), "cancelling", int)  # Python 3.10 cannot tell.
        earlier = count_cancels()
        checks[wait.key] = partial(note_if, lambda: count_cancels() > earlier)
        try:
            return await resolve(attempt, wait)
        finally:
            checks.pop(wait.key, None)

    call = run()
    checks[wait.key] = partial(note_if, lambda: inspect.getcoroutinestate(call) == inspect.CORO_CLOSED)
    return call


def _note_cancel(attempt: Attempt, wait: Wait[Any]) -> None:
    attempt.pending.abandon(wait.key)
    if attempt.is_handlers_cancel(wait.scope):
        wait.note_cancel()


async def resolve(attempt: Attempt, wait: Wait[T]) -> T:
    if rival := wait.rival:
        await attempt.calls.let_cancellations_arrive()
        attempt.stop_if_halted()
        if not attempt.pending.is_abandoned(rival):
            raise wait.name_clash()
    with wait.holding_name():
        attempt.order.waits.append(racer := OpenWait(wait.kind, wait.known_as))
        try:
            await _wait_until_over(attempt, wait, racer)
        except asyncio.CancelledError:
            _note_cancel(attempt, wait)
            raise
        finally:
            attempt.order.waits.remove(racer)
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
        loop = asyncio.get_running_loop()
        alarm = attempt.calls.due_waits.setdefault(loop, DueWaits(attempt, loop)).alarm_for(wait)
        await attempt.calls.wait_until_run_must_end(lambda: attempt.outcome is not None, alarm)
        if not alarm.done():
            attempt.pending.has_halted = True
            if attempt.calls.handler:
                attempt.calls.handler.note_suspension()
            raise attempt.leave()
    if wait.abandoned_after is not None:
        await steps.await_cancel(attempt, wait.abandoned_after)
    elif wait.kind not in PARTS_OF_STEP:
        await races.keep_place(attempt, racer)


class DueWaits:
    """Watches the pending waits of one run on one event loop, and ends each in the process when it is due."""

    def __init__(self, attempt: Attempt, loop: asyncio.AbstractEventLoop) -> None:
        self._attempt = attempt
        self._loop = loop
        self._alarms: dict[Wait[Any], asyncio.Future[None]] = {}
        self._is_watching = False
        self._has_new_wait = False
        # Set once a wait is due that can no longer end in this run.
        self._interrupt_at: float | None = None

    def alarm_for(self, wait: Wait[Any]) -> asyncio.Future[None]:
        """A future that is done when the wait is due."""
        alarm = self._alarms[wait] = self._loop.create_future()
        self._has_new_wait = True
        if not self._is_watching:
            self._is_watching = True
            self._tick_later()
        return alarm

    def _tick_later(self) -> None:
        self._loop.call_later(_TICK, self._tick, context=Context())

    def _open_waits(self) -> _Waits:
        attempt = self._attempt
        has_ended = attempt.outcome or attempt.calls.has_ended or attempt.reason_to_stop() or attempt.holder.is_closed
        if has_ended or (attempt.pending.has_halted and not attempt.calls.handler):
            self._alarms.clear()
        self._alarms = {wait: alarm for wait, alarm in self._alarms.items() if attempt.pending.is_open(wait.key)}
        return list(self._alarms)

    def _tick(self) -> None:
        attempt = self._attempt
        if attempt.holder.owner.forked or not (waits := self._open_waits()):
            self._is_watching = False
            return
        if self._has_new_wait or attempt.calls.is_asking:
            self._has_new_wait = False  # Most runs are about to end here, and need no poll.
        elif self._interrupt_at is not None:
            self._interrupt(is_grace_over=monotonic() >= self._interrupt_at)
        elif attempt.pending.has_halted and any(wait.has_expired for wait in waits):
            self._interrupt_at = monotonic() + attempt.holder.grace
        elif chosen := self._choose(waits):
            attempt.in_thread(_poll, attempt, chosen, waits).add_done_callback(self._ring)
            return
        self._tick_later()

    def _choose(self, waits: _Waits) -> _Waits:
        # A handler that is only cleaning up after its wait should cause no poll.
        handler = self._attempt.calls.handler
        may_be_cleaning_up = self._attempt.pending.has_halted and not (handler and handler.has_missed_suspension)
        pause = self._attempt.holder.grace if may_be_cleaning_up else 0
        chosen = [wait for wait in waits if wait.has_expired or (not wait.is_timer and wait.is_stale(pause))]
        if all(isinstance(wait, SignalWait) for wait in chosen):
            return chosen
        return [wait for wait in waits if wait in chosen or isinstance(wait, SignalWait)]

    def _ring(self, poll: asyncio.Future[_Waits]) -> None:
        self._tick_later()
        for wait in [] if poll.cancelled() else poll.result():
            if self._attempt.pending.has_halted:
                self._interrupt_at = monotonic() + self._attempt.holder.grace
            elif alarm := self._alarms.pop(wait, None):
                alarm.set_result(None)

    def _interrupt(self, is_grace_over: bool) -> None:
        attempt, handler = self._attempt, self._attempt.calls.handler
        if not handler or handler.has_running_steps:
            return
        if handler.has_missed_suspension:
            handler.interrupt(attempt.leave())
        elif is_grace_over:
            logger.warning(
                "%s is waiting, although its handler has not ended: a wait has raised in another task, "
                "and has been due for the worker's grace period",
                attempt.id,
            )
            handler.interrupt(attempt.leave())


def _poll(attempt: Attempt, chosen: _Waits, waits: _Waits) -> _Waits:
    """The chosen waits that are due. A signal that has arrived must win a race, so the others then wait for a tick."""
    try:
        with Untraced():
            due: _Waits = [wait for wait in chosen if isinstance(wait, SignalWait) and wait.is_due()]
            due = due or [wait for wait in chosen if not isinstance(wait, SignalWait) and wait.is_due()]
            for wait in waits:
                if wait not in due and any(type(winner) is not type(wait) for winner in due):
                    wait.note_loss()
            return due
    except (ActaError, ValueError, Suspend):  # Heartbeats deal with an outage or a lost lease.
        return []
