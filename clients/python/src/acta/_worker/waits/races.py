"""Lets a wait or a call that has lost a race lose it in later runs too, although those may find that it is over."""

import asyncio
import math
from collections.abc import Callable
from concurrent import futures

from ..._runtime.clock import monotonic
from ..attempt import Attempt
from ..replay_order import PARTS_OF_STEP, OpenWait
from . import steps
from .history import AFTER_PREFIX, LATE_PREFIX, LOST_PREFIX
from .late_calls import Lateness

# How often a held call looks whether the run is ending.
_TICK = 0.02


def note_return(attempt: Attempt, call_id: str) -> None:
    """A step or a spawn is about to give its caller an outcome."""
    attempt.order.last_returned = call_id
    attempt.late_calls.note_return()
    if attempt.order.waits:
        _note_losers(attempt, lambda other: not other.is_overtaken)


def note_lateness(attempt: Attempt, key: str, lateness: Lateness | None) -> None:
    """For a new call or wait. In later runs, the calls that it has overtaken do not return before it begins."""
    if lateness and (note := lateness.note()) and LATE_PREFIX + key not in steps.read(attempt):
        attempt.unsaved.notes[LATE_PREFIX + key] = note


async def keep_place(attempt: Attempt, wait: OpenWait) -> None:
    """For a wait that is over. If it has lost a race, it returns after the same call as it first did."""
    saved, order = steps.read(attempt), attempt.order
    if LOST_PREFIX + wait.id in saved:
        note, position = AFTER_PREFIX + wait.id, math.inf
        if note in saved:
            position = -math.inf if saved[note] is None else attempt.history.positions.get(saved[note], math.inf) + 0.5
        await order.hold(attempt.calls, position)
        if note not in saved:
            attempt.unsaved.notes[note] = order.last_returned
    _note_losers(attempt, lambda other: other.is_pending and other.kind != wait.kind)
    for other in order.waits.copy():
        other.is_overtaken |= other.kind == wait.kind


def _note_losers(attempt: Attempt, has_lost: Callable[[OpenWait], bool]) -> None:
    for wait in filter(has_lost, attempt.order.waits.copy()):
        if wait.kind not in PARTS_OF_STEP and LOST_PREFIX + wait.id not in steps.read(attempt):
            attempt.unsaved.notes[LOST_PREFIX + wait.id] = True


async def hold_overtaken(attempt: Attempt, call_id: str, called_at: float, is_async: bool) -> None:
    """Hold back a call that late ones have overtaken in an earlier run, until this run has come to those too.

    Without `is_async`, it never suspends.
    """
    history = attempt.history
    # A call that keeps the handler itself from going on is in no race.
    if call_id not in history.overtaken or history.is_owner or (not is_async and asyncio._get_running_loop()):
        return
    overtaken = history.overtaken[call_id]
    until = called_at + overtaken["patienceMs"] / 1000
    for key in overtaken["by"]:
        if (arrival := history.late_arrivals[key]).done():
            continue
        wrapped = asyncio.wrap_future(arrival) if is_async else None
        while not arrival.done() and monotonic() < until and not _is_ending(attempt):
            await asyncio.wait([wrapped], timeout=_TICK) if wrapped else futures.wait([arrival], _TICK)


def _is_ending(attempt: Attempt) -> bool:
    has_end = attempt.stop or attempt.outcome or attempt.ending
    return bool(has_end or attempt.pending.is_leaving or attempt.calls.is_ending)
