"""Logs a claim's failure: as a warning if the job runs again, and as an error if the ledger says that it is final."""

from contextvars import Context
from typing import Any

from .._model.errors import AttemptTimedOut, BusinessException
from .._runtime.logger import logger
from .facts import has_other_cause, was_cut_short
from .outcome import Outcome, is_failure, message_of


class FailureLog:
    def __init__(self, job: dict[str, Any]) -> None:
        # The handler's context, in which an error tracker remembers the exceptions that it has reported.
        self.context: Context | None = None
        # Whether the ledger's answer decides what is logged.
        self.awaits_result = False
        # Whether the run has saved a step, from which the ledger then counts the attempts.
        self.has_saved_step = False
        self._job = job
        self._error: BaseException | None = None
        # A timeout may be settled both by the heartbeats and at the end of its handler.
        self._is_settled = False

    def may_be_final(self, outcome: Outcome) -> bool:
        """A forecast, for what has to happen before the ledger has answered."""
        job, facts = self._job, outcome.get("facts", {})
        if facts.get("origin") == "payload" and "typed" in facts.get("plan", {}):
            return False
        if outcome.get("kind") == "business" or facts.get("final") or facts.get("origin") == "saved-step":
            return True
        if not is_failure(outcome) or was_cut_short(facts):
            return False
        if not job["retryable"] or "once" in facts.get("plan", {}):
            return True
        attempts = 1 if self.has_saved_step else job["attempts"]
        return attempts >= job["maxAttempts"] and not has_other_cause(facts)

    def note(self, outcome: Outcome, error: BaseException | None) -> None:
        """Keep the error, and warn now if the job will be retried, because an outage can delay the settle for long."""
        if not is_failure(outcome):
            return
        self._error = error
        self.awaits_result = "facts" in outcome or self.may_be_final(outcome)
        if not self.awaits_result:
            self._warn(outcome, None)

    def settled(self, outcome: Outcome, result: dict[str, Any]) -> None:
        is_repeat, self._is_settled = self._is_settled, True
        if not is_repeat and (message := message_of(outcome)):
            if result.get("state") == "failed":
                arguments = (self._job["id"], self._job.get("name", "no name"), message)
                (self.context or Context()).copy().run(
                    logger.error, "%s (%s) failed for good: %s", *arguments, exc_info=self._error
                )
            elif self.awaits_result:
                self._warn(outcome, result.get("reason"))
        self.clear()

    def clear(self) -> None:
        """Drop the error and the context, which would keep the item in memory."""
        self._error = self.context = None

    def _warn(self, outcome: Outcome, reason: str | None) -> None:
        is_expected = isinstance(self._error, BusinessException | AttemptTimedOut | KeyboardInterrupt)
        trace = None if is_expected else self._error
        what = f"is given back ({reason})" if reason else "failed"
        logger.warning(f"%s {what}: %s", self._job["id"], message_of(outcome), exc_info=trace)
