"""Hands a call the outcome that an earlier run has saved, in the order in which that run got its outcomes."""

import asyncio
import math
from collections.abc import Callable
from typing import Any
from weakref import ref

from ..._model.errors import ActaError, FinalFailure
from ..attempt import Attempt
from . import races, saved_errors, steps
from .history import FAILED_PREFIX, SPAWN_PREFIX, Scope, Slot
from .unsaved import StepFailure

# How much longer than twice its first time an abandoned step waits to be cancelled again.
_ABANDON_PATIENCE = 5.0


class Replay:
    def __init__(self, attempt: Attempt, scope: Scope, slot: Slot, is_async: bool, called_at: float) -> None:
        self._attempt = attempt
        self._scope = scope
        self._slot = slot
        self._is_async = is_async
        self._called_at = called_at

    async def take_turn(self) -> None:
        attempt, history = self._attempt, self._attempt.history
        await races.hold_overtaken(attempt, self._slot.id, self._called_at, self._is_async)
        # A task may have a rival that has not begun yet.
        may_race = history.has_overlapped or not history.is_owner
        if self._is_async and (may_race or not history.is_next(self._scope, self._slot)):
            position = self._slot.position
            await attempt.order.hold(attempt.calls, math.inf if position is None else position)
        self._note_reached()

    async def failure(self, name: str, value: dict[str, Any], declared: list[type[BaseException]]) -> Exception:
        """The error to raise for the saved failure `value`."""
        attempt, shown = self._attempt, name.removeprefix(SPAWN_PREFIX)
        attempt.history.reached.add(FAILED_PREFIX + self._slot.id)
        if "abandonedAfter" in value:
            await self._await_abandonment(shown, value["abandonedAfter"] / 1000)
        await self.take_turn()
        error = saved_errors.rebuild(value, shown, declared, _job_failer(attempt))
        attempt.unsaved.add(StepFailure(self._slot.id, name, self._scope, value, error, is_saved=True))
        return error

    async def _await_abandonment(self, shown: str, seconds: float) -> None:
        """Never return, so that the handler cancels the step as it did before."""
        self._note_reached()
        if self._is_async and await self._attempt.calls.ends_within(2 * seconds + _ABANDON_PATIENCE):
            raise asyncio.CancelledError
        message = (
            f"an earlier run cancelled the step {shown!r} and went on without it, but this run waits for it; "
            "to limit a step's time, use its `timeout` option"
        )
        raise steps.end_run(self._attempt, self._scope, FinalFailure(message, "step-abandoned"))

    def _note_reached(self) -> None:
        self._slot.is_reached = True
        self._attempt.history.reached.add(self._slot.id)


def _job_failer(attempt: Attempt) -> Callable[[str], ActaError]:
    """A rebuilt error keeps it, so it must not keep the attempt."""
    held = ref(attempt)

    def fail(message: str) -> ActaError:
        error = FinalFailure(message, "unknown-error-class")
        return steps.end_run(live, live.history.scope, error) if (live := held()) else error

    return fail
