"""A step whose result is saved by a request of its own."""

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from ..attempt import Attempt
from ..uncommitted import WriteCheck
from . import commits, misuse, steps
from .history import AWAITED_PREFIX
from .retries import StepOptions
from .step_call import StepCall
from .step_try import GOES_ASYNC, Failed, Try


class PlainStep(StepCall):
    _can_go_async = True

    def __init__(self, attempt: Attempt, name: str, work: Callable[[], Any], options: StepOptions) -> None:
        super().__init__(attempt, name, options)
        misuse.check_function(name, work)
        self._work = work
        # What the function of a blocking call has returned, until the caller awaits the step.
        self._unawaited: tuple[Try, WriteCheck, Awaitable[Any]] | None = None

    async def _run_once(self) -> Any:
        if self._unawaited:
            (this, check, result), self._unawaited = self._unawaited, None
        else:
            this = self._new_try()
            this.around = check = WriteCheck(self._shown)
            result = this.call(self._work)
        if inspect.isawaitable(result):
            if not self.is_async:
                self._unawaited = this, check, result
                return GOES_ASYNC
            result = await this.wait_for(result)
        if isinstance(result := this.outcome(result), Failed):
            return result
        with this.span:
            try:
                problem = await check.find_writes(self.is_async)
            except Exception as error:  # The function's own transaction is broken.
                this.span.end(error)
                return Failed(error)
            if problem:
                raise steps.end_run(self._attempt, self._scope, problem)
            self._attempt.unsaved.drop_inside(this.scope)
            self._attempt.unsaved.drop_signal_calls(this.scope)
            saved_as = (AWAITED_PREFIX if self._is_awaited else "") + self._slot.id
            await self._guarded(self._to_the_end(self._save, saved_as, result, this.period))
        return self._pass(saved_as)

    def _save(self, saved_as: str, result: Any, period: str) -> None:
        attempt = self._attempt
        prepared = steps.prepare(attempt, saved_as, result)
        commits.confirm_within(attempt, self._slot.id)
        if attempt.unsaved.notes or attempt.unsaved.due_signal_calls([]):
            steps.save_unsaved(attempt, self._scope, [])
        steps.save_result(attempt, self._slot.id, saved_as, prepared, period)
        attempt.history.last_saved = self._slot.id
