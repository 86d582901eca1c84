"""Watches the pending waits of an async handler that is still running, and acts when one of them is due.

A sleep or a wait for children then ends in the process. The ledger hands over a signal, or confirms its timeout, only
when a run ends. So for those the handler is interrupted, and its next run passes the wait.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from contextvars import Context
from typing import Any

from ..._clock import monotonic
from ..._errors import ActaError
from ..._tracing import Untraced
from ..attempt import Attempt
from ..handler_task import HandlerTask
from . import kept_signals
from .waits import SignalWait, Wait

_TICK = 0.1
_MAX_POLL_INTERVAL = 2.0
# How long a handler may go on outside its steps before it is interrupted: when a signal is due, which may only be the
# loser of a race, and when a wait has raised, after which `finally` blocks may be running.
_SIGNAL_PATIENCE = 1.0
_CLEANUP_PATIENCE = 5.0


class DueWaits:
    """The pending waits of one run on one event loop."""

    def __init__(self, attempt: Attempt, loop: asyncio.AbstractEventLoop) -> None:
        self._attempt = attempt
        self._loop = loop
        self._alarms: dict[Wait[Any], asyncio.Future[None]] = {}
        self._is_watching = False
        self._poll_at = 0.0
        self._poll_interval = _TICK
        # The due waits that only a new run can pass, and the time that the handler has since spent outside its steps.
        self._overdue: list[Wait[Any]] = []
        self._overdue_for = 0.0

    def alarm_for(self, wait: Wait[Any]) -> asyncio.Future[None]:
        """A future that is done when the wait should ask the server again."""
        alarm = self._alarms[wait] = self._loop.create_future()
        self._poll_at, self._poll_interval = 0.0, _TICK
        if not self._is_watching:
            self._is_watching = True
            self._tick_later()
        return alarm

    def _tick_later(self) -> None:
        self._loop.call_later(_TICK, self._tick, context=Context())

    def _open_waits(self) -> list[Wait[Any]]:
        attempt = self._attempt
        if attempt.outcome or attempt.calls.has_ended or attempt.reason_to_stop() or attempt.holder.is_closed:
            self._alarms.clear()
        self._alarms = {wait: alarm for wait, alarm in self._alarms.items() if attempt.pending.is_open(wait.key)}
        return list(self._alarms)

    def _tick(self) -> None:
        if self._attempt.holder.owner.forked or not (waits := self._open_waits()):
            self._is_watching = False
        elif any(wait in self._alarms for wait in self._overdue):
            self._count_overdue_time()
            self._tick_later()
        elif monotonic() >= self._poll_at or any(wait.has_expired for wait in waits):
            # Not `in_thread`, whose requests keep the run from ending.
            poll = self._loop.run_in_executor(self._attempt.holder.executor, _find_due, self._attempt, waits)
            poll.add_done_callback(self._act)
        else:
            self._tick_later()

    def _act(self, poll: asyncio.Future[list[Wait[Any]]]) -> None:
        self._poll_at = monotonic() + self._poll_interval
        self._poll_interval = min(self._poll_interval * 2, _MAX_POLL_INTERVAL)
        self._tick_later()
        still_open = set(self._open_waits())
        due = [wait for wait in ([] if poll.cancelled() else poll.result()) if wait in still_open]
        # While a signal is due, no other wait ends here: it would win a race that the signal may have won.
        if any(self._attempt.pending.has_halted or isinstance(wait, SignalWait) for wait in due):
            self._overdue, self._overdue_for = due, 0.0
            return
        for wait in due:
            if not self._alarms[wait].done():
                self._alarms[wait].set_result(None)

    def _count_overdue_time(self) -> None:
        attempt = self._attempt
        if not (handler := attempt.calls.handler) or not handler.can_be_interrupted:
            return
        self._overdue_for += _TICK
        if self._overdue_for > (_CLEANUP_PATIENCE if attempt.pending.has_halted else _SIGNAL_PATIENCE):
            self._alarms.clear()
            self._end_run(handler)

    def _end_run(self, handler: HandlerTask) -> None:
        attempt = self._attempt
        if attempt.pending.has_halted or any(wait.has_expired for wait in self._overdue):
            attempt.pending.has_halted = True
            handler.interrupt(attempt.leave())
            return

        def note() -> None:
            with suppress(ActaError), Untraced():  # Without the note, the job may need one more run.
                kept_signals.note_collecting(attempt)

        def interrupt(_: object) -> None:
            if attempt.calls.handler:
                handler.interrupt(attempt.leave())

        # The signal may be for none of the pending waits, so the job must not wait for those.
        attempt.pending.halt(kept_signals.collecting(attempt))
        attempt.in_thread(note).add_done_callback(interrupt)


def _find_due(attempt: Attempt, waits: list[Wait[Any]]) -> list[Wait[Any]]:
    signals: list[Wait[Any]] = [wait for wait in waits if isinstance(wait, SignalWait)]
    try:
        with Untraced():
            if signals and kept_signals.may_exist(attempt):
                return signals
            return [wait for wait in waits if wait.is_due()]
    except ActaError:  # Heartbeats deal with an outage or a lost lease.
        return []
