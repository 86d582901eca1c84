"""Holds back a call that late ones have overtaken in an earlier run, until this run has come to those too."""

from __future__ import annotations

import asyncio
from concurrent import futures

from ..._runtime.clock import monotonic
from ..attempt import Attempt

# How often a held call looks whether the run is ending.
_TICK = 0.02


async def hold(attempt: Attempt, call_id: str, called_at: float, is_async: bool) -> None:
    """Without `is_async`, it never suspends."""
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
