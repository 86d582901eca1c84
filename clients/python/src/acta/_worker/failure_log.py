"""Logs a claim's failure: as a warning if the job is retried, and as an error if the ledger says that it is final."""

from contextvars import Context
from typing import Any

from .._model.errors import AttemptTimedOut, BusinessException
from .._runtime.logger import logger
from .outcome import Outcome


class FailureLog:
    def __init__(self, job: dict[str, Any]) -> None:
        # The handler's context, in which an error tracker remembers the exceptions that it has reported.
        self.context: Context | None = None
        self._job = job
        self._error: BaseException | None = None
        # A timeout is settled again when its handler ends.
        self._is_settled = False

    def may_be_final(self, outcome: Outcome | None) -> bool:
        if not outcome or outcome["outcome"] != "failed":
            return False
        job = self._job
        return bool(outcome["kind"] == "business" or not job["retryable"] or job["attempts"] >= job["maxAttempts"])

    def note(self, outcome: Outcome, error: BaseException) -> None:
        """Keep the error, and warn now if the job will be retried, because an outage can delay the settle for long."""
        self._error = error
        if not (self._is_settled or self.may_be_final(outcome)):
            self._warn(outcome)

    def settled(self, outcome: Outcome, state: str | None) -> None:
        is_repeat, self._is_settled = self._is_settled, True
        if not is_repeat:
            self._log_result(outcome, state)
        self.clear()

    def _log_result(self, outcome: Outcome, state: str | None) -> None:
        if state == "failed" and "message" in outcome:
            job = self._job
            arguments = (job["id"], job.get("name", "no name"), outcome["message"])
            (self.context or Context()).copy().run(
                logger.error, "%s (%s) failed for good: %s", *arguments, exc_info=self._error
            )
        elif self._error is not None and self.may_be_final(outcome):
            self._warn(outcome)

    def clear(self) -> None:
        """Drop the error and the context, which would keep the item in memory."""
        self._error = self.context = None

    def _warn(self, outcome: Outcome) -> None:
        trace = None if isinstance(self._error, BusinessException | AttemptTimedOut) else self._error
        what = f"is given back ({outcome['reason']})" if "reason" in outcome else "failed"
        logger.warning(f"%s {what}: %s", self._job["id"], outcome["message"], exc_info=trace)
