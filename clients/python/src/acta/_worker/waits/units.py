"""The wait of a step for the units of its limit."""

from typing import Any

from ..._model.errors import FinalFailure
from ..._model.wire import fields
from ..attempt import Attempt
from . import misuse, steps
from .history import Slot
from .retries import BeforeTry, StepOptions


class Units(BeforeTry):
    """The question when the limit lets a step's next try begin. The ledger charges it by naming that time."""

    def __init__(self, attempt: Attempt, slot: Slot, options: StepOptions) -> None:
        super().__init__(attempt, slot, "limit")
        self._facts = fields({"step": slot.id, "limit": options.limit, "cost": options.cost})

    def _ask(self) -> dict[str, Any]:
        with misuse.Guard(self._attempt):
            answer = steps.ask(self._attempt, "limit", **self._facts)
        if "refused" in answer:
            raise steps.end_run(self._attempt, self.scope, FinalFailure(answer["refused"], "step-limit"))
        return answer
