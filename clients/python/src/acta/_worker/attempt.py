"""The state of one attempt at a job, from its claim to its outcome. A handler sees it through an `Item`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from datetime import datetime, timedelta
from functools import partial
from subprocess import CalledProcessError
from typing import Any, Protocol, TypeVar

import httpx

from .._hooks.middleware import Chain
from .._model.errors import (
    ActaError,
    ApiError,
    AttemptTimedOut,
    BusinessException,
    Cancelled,
    LeaseLost,
    LoopEnded,
    Suspend,
    Unavailable,
    UnsavableResult,
    ungroup,
)
from .._model.job import Job, parse_failure
from .._model.json import UNENCODABLE
from .._model.request import Operation
from .._model.wire import FOREVER, job_path, parse_time
from .._runtime.clock import monotonic
from .._runtime.contact import Contact
from .._runtime.logger import logger
from .._runtime.process import Owner
from .branches import AsyncCalls
from .failure_log import FailureLog
from .outcome import (
    ERROR_PATH,
    RELEASE,
    STOPPED,
    TIMED_OUT,
    UNSAVABLE_CODES,
    Outcome,
    Reason,
    from_exception,
    give_back,
    is_outage,
    success,
)
from .rollbacks import Rollbacks
from .shutdown import Shutdown
from .waits.history import History
from .waits.pending import PendingWaits

T = TypeVar("T")

_MIN_ESTIMATED_LEASE = 0.3
# A timeout that is noticed this many seconds late is taken to have passed while the process was frozen.
_FROZEN = 2.0
# After losing this many leases in a row, a job runs apart from others.
_SUSPECT_AFTER = 2


class Holder(Protocol):
    """What an attempt needs of the `QueueWorker` that has claimed it."""

    owner: Owner
    robot: str
    grace: float
    middleware: Chain
    shutdown: Shutdown | None
    executor: ThreadPoolExecutor
    serves_failures: bool
    is_loop: bool
    aborting: bool
    is_closed: bool

    def get(self, path: str, params: dict[str, Any] | None = None) -> Any: ...
    def post(self, path: str, body: dict[str, Any], **options: Any) -> httpx.Response: ...
    def run(self, operation: Operation[T], attempt: Attempt, outlasts_timeout: bool = False) -> T: ...
    def renew(self, attempts: list[Attempt]) -> None: ...
    def settle(self, attempts: list[Attempt]) -> list[Attempt]: ...
    def lose(self, attempt: Attempt, detail: str) -> None: ...


class Attempt(Job):
    """An attempt does not refer to its `Item`, so that both are freed without the garbage collector."""

    def __init__(self, holder: Holder, raw: dict[str, Any], age: float = 0.0) -> None:
        super().__init__(raw)
        self.fence: int = raw["fence"]
        self.timeout_at = parse_time(raw["timeoutAt"]) if "timeoutAt" in raw else None
        self.lost = False
        self.cancel_requested = False
        self.holder = holder
        self.cipher = holder.middleware.cipher
        # The failure for a damaged value, which stands whatever the handler makes of it.
        self.damage: BusinessException | None = None
        claimed_at = parse_time(raw["claimedAt"])
        held_for = (parse_time(raw["leaseExpiresAt"]) - claimed_at).total_seconds()
        # A repeated claim has renewed the lease, up to `age` seconds after `claimedAt`.
        self.lease = max(held_for - age, min(held_for, _MIN_ESTIMATED_LEASE))
        self.leased_at = claimed_at + timedelta(seconds=age)
        self.received = self.renewed = monotonic()
        self.outcome: Outcome | None = None
        # The outcome that the holder has chosen without waiting for the handler. It replaces `outcome`.
        self.imposed: Outcome | None = None
        # The ledger's `timeoutAt` on the monotonic clock, and whether the holder must report that timeout.
        self.deadline = monotonic() + self.time_until(1)
        self.is_timed_by_holder = self.timeout_at is not None
        self.contact = Contact()
        # Whether a frozen process or another handler has taken some of its time.
        self.was_held_up = False
        # Whether it has been handed to a handler or a loop's body.
        self.has_begun = False
        # Whether the outcome has been sent, or handed over for sending.
        self.is_sent = False
        # Whether its handler or block is in progress.
        self.is_running = False
        # Whether `timeout_at` is that of a batch, which any of its jobs may have delayed.
        self.shares_deadline = False
        self.is_suspect: bool = raw.get("lostLeases", 0) >= _SUSPECT_AFTER
        self.failure_log = FailureLog(raw)
        self.history = History()
        self.pending = PendingWaits()
        self.calls = AsyncCalls()
        self.rollbacks = Rollbacks()

    def check(self) -> None:
        self.holder.owner.require(self.id)
        if self.is_in_doubt():
            with self.contact.as_current():
                self.holder.renew([self])
        if reason := self.reason_to_stop():
            raise reason

    async def check_async(self) -> None:
        if self.is_in_doubt():
            await self.in_thread(self.check)
        elif reason := self.reason_to_stop():
            raise reason

    def in_thread(self, method: Callable[..., T], /, *args: Any, **options: Any) -> asyncio.Future[T]:
        """Call `method` on the holder's threads. Requests that wait out an outage would use up the loop's executor."""
        self.holder.owner.require(self.id)
        call = partial(copy_context().run, method, *args, **options)
        request = asyncio.get_running_loop().run_in_executor(self.holder.executor, call)
        self.calls.note_request(request)
        return request

    def leave(self) -> Suspend:
        """The exception that ends the run for its pending waits. Other branches may still add theirs."""
        self.pending.is_leaving = True
        if self.calls.handler and self.calls.handler.is_current:
            self.calls.handler = None
        return Suspend(self.pending.outcome, is_recorded=self.pending.has_halted)

    @property
    def is_halted_or_settled(self) -> bool:
        return self.pending.has_halted or self.outcome is not None

    def stop_if_halted(self) -> None:
        """Raise again if a pending wait has ended the run.

        `gather(return_exceptions=True)` and `asyncio.wait` go on as if that wait were over.
        """
        if self.pending.has_halted:
            raise self.leave()

    def begin(self) -> bool:
        """Start the job, unless it was lost or cancelled since its claim."""
        try:
            self.check()
            self.refuse_repeat()
            self.report("start")
        except (LeaseLost, Cancelled, BusinessException) as error:
            if self.outcome is None and not self.holder.owner.forked:
                self.conclude(error)
                self.send_outcome()
            return False
        self.has_begun = True
        return True

    def times_given_back(self, reason: Reason) -> int:
        return int(self.raw.get("interruptions", {}).get(reason, 0))

    def must_run_alone(self) -> bool:
        until = self.raw.get("aloneUntil")
        return self.is_suspect and (until is None or self.now() < parse_time(until))

    def refuse_repeat(self) -> None:
        """A job queue retries even business failures. Work whose result could not be saved must not run again."""
        failed = parse_failure(self.raw) if self.attempts > 1 else None
        if failed and failed.kind == "business" and failed.code in UNSAVABLE_CODES:
            raise BusinessException(failed.message, failed.code, failed.details)

    def is_in_doubt(self) -> bool:
        """Whether only the server can tell if work may go on."""
        is_stale = monotonic() - self.renewed >= self.lease
        return is_stale and not (self.lost or self.holder.aborting or self.time_left() == 0)

    def reason_to_stop(self) -> ActaError | None:
        return self.reason_of_job() or (Cancelled("the worker is shutting down") if self.holder.aborting else None)

    def reason_of_job(self) -> ActaError | None:
        if self.time_left() == 0:
            return AttemptTimedOut(f"{self.id} has timed out")
        if self.lost:
            return LeaseLost(f"{self.id} no longer belongs to this robot")
        return Cancelled(f"{self.id} was cancelled") if self.cancel_requested else None

    def conclude(self, error: BaseException | None, output: Any = None) -> None:
        """Choose the outcome of a block or handler that has ended."""
        error = self.damage or error
        if error is None and self.pending.has_halted:
            error = self.leave()
        error = self.calls.find_forgotten() if error is None else ungroup(error)
        error_path = self.history.take_error_path(error)
        if error is not None and (rollback := self.rollbacks.find()) and not self._is_final(error):
            rollback.__cause__, error = error, rollback
        if error is None:
            try:
                self.outcome = success(self.cipher, self.id, output)
            except UNENCODABLE as invalid:
                self.conclude(UnsavableResult(f"the output is not JSON: {invalid}"))
        elif isinstance(error, Suspend):
            self.outcome = error.choose_outcome()
        elif self.is_shutdown(error):
            self.outcome = give_back("shut-down", STOPPED) if self.has_begun else RELEASE
        elif isinstance(error, Cancelled) and not isinstance(error, AttemptTimedOut):
            self.outcome = {"outcome": "cancelled"}
        elif self.lost and isinstance(error, LeaseLost):
            self.outcome = RELEASE
        elif self.is_interruption(error):
            self.outcome = self.interrupted(from_exception(error))
        else:
            self.outcome = self.outcome_of_error(error)
            if error_path and self.outcome["outcome"] == "failed":
                self.outcome = {**self.outcome, ERROR_PATH: error_path}
            self.failure_log.note(self.outcome, error)

    def _is_final(self, error: BaseException) -> bool:
        """Whether this error ends the job, and not only its run."""
        if isinstance(error, Suspend) or self.is_shutdown(error) or self.is_interruption(error):
            return False
        return type(error) is Cancelled or self.failure_log.may_be_final(self.outcome_of_error(error))

    def outcome_of_error(self, error: BaseException) -> Outcome:
        if isinstance(error, AttemptTimedOut):
            return self.outcome_of_timeout()
        return self.excused("outage", from_exception(error)) if is_outage(error) else from_exception(error)

    def outcome_of_timeout(self) -> Outcome:
        if self.contact.has_waited:
            return self.excused("outage", TIMED_OUT)
        if self.shares_deadline:
            return self.excused("batch-failed", TIMED_OUT)
        if self.was_held_up or not self.has_begun or monotonic() > self.deadline + _FROZEN:
            return self.excused("interrupted", TIMED_OUT)
        return TIMED_OUT

    def excused(self, reason: Reason, cause: Outcome) -> Outcome:
        """Give the job back for a failure that is not its own, unless it has begun and is not retryable."""
        return give_back(reason, cause) if self.raw["retryable"] or not self.has_begun else cause

    def interrupted(self, cause: Outcome) -> Outcome:
        """A batch that is interrupted again must shrink, or the job that causes it would fail all the others."""
        must_shrink = self.shares_deadline and self.times_given_back("interrupted")
        return give_back("batch-failed" if must_shrink else "interrupted", cause)

    def is_shutdown(self, error: BaseException) -> bool:
        is_cancel = isinstance(error, Cancelled) and not isinstance(error, AttemptTimedOut)
        return (is_cancel and self.holder.aborting) or isinstance(error, LoopEnded)

    def is_interruption(self, error: BaseException) -> bool:
        if isinstance(error, CalledProcessError):
            return self.is_ended_by_shutdown(error.returncode)
        return isinstance(error, KeyboardInterrupt)

    def is_ended_by_shutdown(self, status: int) -> bool:
        """Whether this worker's stop signal gave the job's program its exit status."""
        shutdown = self.holder.shutdown
        return bool(shutdown and shutdown.has_ended(status))

    def settle(self, outcome: Outcome) -> None:
        self.holder.owner.require(self.id)
        if self.outcome is not None:
            raise ActaError(f"{self.id} is already settled")
        self.is_sent, self.outcome = True, outcome
        self.send_outcome()
        self._require_lease()

    def send_error_path(self) -> None:
        """Before a failure, record the steps that handled it, since a run without that failure will not reach them."""
        if question := (self.imposed or self.outcome or {}).pop(ERROR_PATH, None):
            try:
                self.report("waits", question={"kind": "inside", **question})
            except (LeaseLost, ApiError) as error:
                logger.warning("could not record how %s handled a failure: %s", self.id, error)

    def send_outcome(self) -> None:
        try:
            self.holder.settle([self])
        except Exception:
            # Stop renewing the lease, so that the job can run again.
            self.holder.lose(self, "it could not be settled")
            raise

    def _require_lease(self) -> None:
        if self.lost:
            raise LeaseLost(f"{self.id} no longer belongs to this robot")

    def confirm_lease(self) -> None:
        self.holder.renew([self])
        self._require_lease()

    @contextmanager
    def explaining_refusals(self) -> Iterator[None]:
        """A token that only consumes cannot read a job that another token has claimed since. That is a lost lease."""
        try:
            with self.contact.as_current():
                yield
        except ApiError as error:
            if error.code in ("forbidden", "not-found"):
                self.confirm_lease()
            raise

    def run(self, operation: Operation[T], outlasts_timeout: bool = False) -> T:
        """Run an operation under this claim. It waits out an outage."""
        self.holder.owner.require(self.id)
        try:
            with self.explaining_refusals():
                return self.holder.run(operation, self, outlasts_timeout)
        except LeaseLost as error:
            if self.outcome is None:
                self.holder.lose(self, str(error))
            raise
        except Unavailable:
            self._require_lease()
            raise

    def report(self, kind: str, **body: Any) -> httpx.Response:
        self.holder.owner.require(self.id)
        try:
            with self.contact.as_current():
                return self.holder.post(f"{job_path(self.id)}/{kind}", {"fence": self.fence, **body})
        except (LeaseLost, ApiError) as error:
            if isinstance(error, ApiError) and error.code != "not-found":
                raise
            if self.outcome is None:
                self.holder.lose(self, str(error))
            raise LeaseLost(str(error)) from None

    def now(self) -> datetime:
        """The server's time, whatever this machine's clock says."""
        return self.leased_at + timedelta(seconds=monotonic() - self.received)

    def time_left(self) -> float | None:
        """The seconds until the attempt times out."""
        return max((self.timeout_at - self.now()).total_seconds(), 0) if self.timeout_at else None

    def time_until(self, part: float) -> float:
        """The seconds until this fraction of the ledger's timeout has passed. `timeout_at` may have been moved."""
        if "timeoutAt" not in self.raw:
            return FOREVER
        start, end = parse_time(self.raw["claimedAt"]), parse_time(self.raw["timeoutAt"])
        return (start + (end - start) * part - self.now()).total_seconds()
