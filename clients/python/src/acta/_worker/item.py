"""A claimed job."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from subprocess import CalledProcessError
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar, cast

import httpx
from typing_extensions import Self

from .. import _tracing, _wire
from .._around import Around
from .._attachments import upload
from .._attachments.attachment import Attachment, Content, FilePath, Writable
from .._attachments.download import Downloads
from .._clock import monotonic
from .._contact import Contact, current_contact
from .._current import current
from .._errors import (
    ActaError,
    ApiError,
    AttemptTimedOut,
    BusinessException,
    Cancelled,
    LeaseLost,
    LoopEnded,
    Unavailable,
    UnsavableResult,
)
from .._job import Job, parse_failure
from .._json import UNENCODABLE
from .._options import NewItem
from .._request import Operation
from .._wire import Duration
from .._workflow import JobResult, LinkStatus, Spawned
from .async_item import AsyncItem
from .branches import AsyncCalls
from .failure_log import FailureLog
from .outcome import (
    RELEASE,
    STOPPED,
    TIMED_OUT,
    UNSAVABLE_CODES,
    Outcome,
    Reason,
    Suspend,
    failure,
    from_exception,
    give_back,
    is_outage,
    success,
    ungroup,
)
from .waits import family, steps, waits
from .waits.history import AWAITED_PREFIX, History, Within, current_branch
from .waits.hold import Held, hold
from .waits.pending import PendingWaits

if TYPE_CHECKING:
    from .._queue import BaseQueue
    from .queue_worker import QueueWorker

T = TypeVar("T")

_MAX_PROGRESS_BYTES = 4096
_MIN_ESTIMATED_LEASE = 0.3
# A timeout that is noticed this many seconds late has passed while the process stood still.
_FROZEN = 2.0
# After losing this many leases in a row, a job runs apart from others.
_SUSPECT_AFTER = 2


def make_current(item: Item) -> Iterator[None]:
    """The middleware hook behind `current_item`."""
    token, outer_branch = current.set(item), current_branch.get()
    contact_token = current_contact.set(item._contact)
    was_running, item._is_running = item._is_running, True
    try:
        yield
    finally:
        item._is_running = was_running
        current.reset(token)
        current_contact.reset(contact_token)
        current_branch.set(outer_branch)


class Item(Job):
    """A job that this robot has claimed. It has the fields of `Job`, as they were at the claim.

    `with item:` settles it according to how the block ends, and a worker does the same for a handler:

    - If it ends normally, including by `continue`, `break` or `return`, the item succeeds with `item.output`.
    - `BusinessException` is a business failure, which is final in transaction and plain queues.
    - `AttemptTimedOut` is a system failure with the code `timeout`, and any other `Cancelled` cancels the item.
    - `Unavailable`, `KeyboardInterrupt` and a timeout that is not the job's own doing give the item back without using
      an attempt, a limited number of times.
    - Any other exception is a system failure with its traceback, and is retried while attempts remain.
    - If the lease was lost, the item is unchanged. `item.lost` is set and a warning is logged.

    A loop continues after these exceptions. `sys.exit` is a system failure too, but exits.

    `fence` is a number that grows with each claim, which other systems can use to reject a stale robot. `timeout_at` is
    the attempt's deadline, or `None`.

    A background thread renews the lease every third of its length, and at least every 5 seconds. Native code that holds
    the GIL for that long needs a worker with `isolation`.
    """

    def __init__(self, queue_worker: QueueWorker, raw: dict[str, Any], age: float = 0.0) -> None:
        super().__init__(raw)
        self.fence: int = raw["fence"]
        self.timeout_at = _wire.parse_time(raw["timeoutAt"]) if "timeoutAt" in raw else None
        self.lost = False
        self.cancel_requested = False
        self._queue_worker = queue_worker
        self._cipher = queue_worker.middleware.cipher
        # The failure for a damaged value, which stands whatever the handler makes of it.
        self._damage: BusinessException | None = None
        claimed_at = _wire.parse_time(raw["claimedAt"])
        held_for = (_wire.parse_time(raw["leaseExpiresAt"]) - claimed_at).total_seconds()
        # A repeated claim has renewed the lease, up to `age` seconds after `claimedAt`.
        self._lease = max(held_for - age, min(held_for, _MIN_ESTIMATED_LEASE))
        self._leased_at = claimed_at + timedelta(seconds=age)
        self._received = self._renewed = monotonic()
        self._outcome: Outcome | None = None
        # The outcome that the queue worker has chosen without waiting for the handler. It replaces `_outcome`.
        self._imposed: Outcome | None = None
        # The ledger's `timeoutAt` on the monotonic clock, and whether the queue worker must report that timeout.
        self._deadline = monotonic() + self._time_until(1)
        self._is_timed_by_queue_worker = self.timeout_at is not None
        self._contact = Contact()
        # Whether a frozen process or another handler has taken some of its time.
        self._was_held_up = False
        # Whether it has been handed to a handler or a loop's body.
        self._has_begun = False
        # Whether something has undertaken to send the outcome.
        self._is_sent = False
        # Whether its handler or block is in progress.
        self._is_running = False
        # Whether `timeout_at` is that of a batch, which any of its jobs may have delayed.
        self._shares_deadline = False
        self._is_suspect: bool = raw.get("lostLeases", 0) >= _SUSPECT_AFTER
        self._failure_log = FailureLog(raw)
        self._history = History()
        self._pending = PendingWaits()
        self._blocks: list[Around] = []
        self._calls = AsyncCalls()
        self._inputs = Downloads(self.id, inputs_only=True, listed=None if raw.get("attachments") else [])
        self._attached: set[str] = set()

    def __enter__(self) -> Self:
        self._queue_worker.owner.require(self.id)
        if self._outcome is not None:
            raise ActaError(f"{self.id} is already settled or released; process it inside the loop that claimed it")
        # In a handler, the middleware is running already.
        hooks = self._queue_worker.middleware.handle if self._queue_worker.is_loop and not self._blocks else []
        block = Around([make_current, _tracing.handle, *hooks], self, self)
        if not block.enter() and (refusal := block.leave(None)) is not None:
            self.__exit__(None, refusal, None)
            raise refusal  # Nothing else can skip the block.
        self._blocks.append(block)
        return self

    def __exit__(self, kind: Any, error: BaseException | None, traceback: Any) -> bool:
        if self._queue_worker.owner.forked:
            return False
        is_handled = isinstance(error, Exception | Suspend)
        if self._blocks:
            error = self._blocks.pop().leave(error)
        if self._outcome is not None:
            # Settled inside the block. An error cannot be recorded any more, so do not hide it.
            return isinstance(error, LeaseLost)
        self._conclude(error)
        if not isinstance(error, KeyboardInterrupt):  # Closing the queue worker releases it, without retries.
            self._send_outcome()
        return is_handled

    @property
    def aio(self) -> AsyncItem:
        """This item's methods as coroutines, which do not block the event loop."""
        return AsyncItem(self)

    def check(self) -> None:
        """Raise LeaseLost or Cancelled if work should stop. AttemptTimedOut is a kind of Cancelled.

        Makes no request, unless heartbeats have failed for a whole lease. Then it waits for the server's answer.

        An operator's cancel arrives with the next heartbeat. A job that succeeds regardless stays successful.
        `progress` and `step` call this method.
        """
        self._queue_worker.owner.require(self.id)
        if self._is_in_doubt():
            with self._contact.as_current():
                self._queue_worker.renew([self])
        if reason := self._reason_to_stop():
            raise reason

    def start(self) -> None:
        """Show the job as running. `Queue.items` does this itself, but a worker's jobs otherwise show as `claimed`."""
        self._report("start")

    def progress(self, text: str) -> None:
        """Call `check`, then set the progress text, cut to 4 KiB."""
        self.check()
        self._report("progress", text=_wire.text(text).encode()[:_MAX_PROGRESS_BYTES].decode(errors="ignore"))

    def log(self, text: str) -> None:
        """Append a line to the job's log."""
        self._report("logs", text=_wire.text(text).removesuffix("\n") + "\n")

    def step(self, name: str, work: Callable[[], T]) -> T:
        """Call `work` and save its result, or return the result that was saved under `name` before.

        If `work` is async, await the step. Raises UnsavableResult, which fails the job for good.

        Use each name once. A wait inside `work` belongs to this step.

        The result keeps its type, in the first run and in later ones, if it is `bytes` or a type that a payload may
        hold and the worker has imported its class. Such a value is saved as `{"acta.type": ..., "value": ...}`. Tuples
        come back as lists, and number keys as text.

        A pydantic model keeps its class, its aliased and excluded fields and its secrets, but loses private attributes
        and `model_fields_set`. It is read back before it is saved, and raises `UnsavableResult` if it would change.
        """
        steps.check_name(name)
        if inspect.iscoroutinefunction(work):
            return cast(T, self.aio.step(name, work))
        self._pending.stop_if_halted(self)
        self.check()
        saved, awaited = steps.read(self), AWAITED_PREFIX + name
        if awaited in saved:
            return cast(T, self.aio.step(name, work))
        if name not in saved:
            steps.note_start(self, name)
            with Within(self._history, name):
                result = work()
            if inspect.isawaitable(result):
                return cast(T, self.aio._await_step(name, awaited, result))
            steps.save(self, name, result)
        return cast(T, steps.replay(self, name, name))

    def sleep(self, duration: Duration, *, step: str | None = None) -> None:
        """Give the item back for `duration`. Its code then runs again from the top and passes this call.

        `step` names the wait, which then keeps its deadline however the code around it changes.

        Every wait leaves the handler with a `BaseException`, so `finally` blocks run.
        """
        waits.Sleep(self, duration, step).run()

    def wait_signal(self, name: str, timeout: Duration = _wire.FOREVER, *, step: str | None = None) -> Any:
        """Like `sleep`, until the signal `name` arrives. Returns its payload or raises TimeoutError."""
        return waits.SignalWait(self, name, timeout, step).run()

    def hold_limit(self, until: datetime | Duration, *, limit: str | None = None) -> NoReturn:
        """Let no job start under this job's limit, or its partition, until a time or for a duration of up to 31 days.

        This job is given back until then without using an attempt, and then runs again from the top. `limit` names
        the limit, which is the job's most specific one by default. If none applies, only this job waits.
        """
        raise Held(self, hold(self, until, limit), limit)

    def patched(self, name: str) -> bool:
        """False for a job that went past this place before the call was there, else true. The answer is saved."""
        return bool(waits.patched(self, name))

    def spawn(
        self, step: str, items: Iterable[NewItem], *, queue: str | BaseQueue | None = None, detached: bool = False
    ) -> Spawned:
        """Add up to 5,000 children, all or none. A later run gets the ids saved under `step`, without reading `items`.

        `queue` is this job's by default. `detached` children are not awaited, and not cancelled with this job.

        The items are those of `Queue.enqueue_many`. A bare queue name is a transaction queue.
        """
        family.spawn(self, step, items, queue, detached)
        return family.pass_spawn(self, step)

    def wait_for_children(self, *, step: str | None = None) -> family.Children:
        """Like `sleep`, until all children spawned so far have finished in any way. Returns at once if they have."""
        return family.Children(self, waits.ChildrenWait(self, step).run())

    def dependencies(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the jobs that this one ran after, with their outputs, in the order of its `after`."""
        return family.related(self, "dependencies", status=status)

    def attachments(self) -> list[Attachment]:
        """List the files that the job was added with."""
        return self._run(self._inputs.list_all())

    def download(self, folder: FilePath, *files: str | Attachment) -> list[Path]:
        """Save these input files in `folder`, or else all of them. Returns their paths.

        They are written as by `Client.download`. An unknown name raises `FileNotFoundError`.
        """
        return self._run(self._inputs.save(folder, files))

    def download_to(self, file: str | Attachment, stream: Writable) -> None:
        """Write an input file to a binary stream. After an error, discard what it got."""
        self._run(self._inputs.write(file, stream))

    def read_attachment(self, file: str | Attachment) -> bytes:
        """Read a whole input file into memory."""
        return self._run(self._inputs.read(file))

    def attach(self, file: FilePath | Content, name: str | None = None) -> Attachment:
        """Add a result: a path, or bytes or a binary file with a `name`. It replaces this attempt's one of that name.

        It does not call `check`, so it also works while a failure, a cancel or a timeout is being handled.

        After a settle it works until the job is claimed again, and after a timeout even then.
        """
        named = file if name is None else (name, Path(file) if isinstance(file, str) else file)
        holder = {"robot": self._queue_worker.robot, "fence": self.fence}
        return self._run(upload.attach(self.id, holder, named, self._attached), outlasts_timeout=True)

    def succeed(self, output: Any = None) -> None:
        """Settle as a success now. Raises LeaseLost if the item is no longer this robot's."""
        self._pending.stop_if_halted(self)
        if error := self._damage or self._calls.find_forgotten():
            raise error
        self._settle(success(self._cipher, self.id, self.output if output is None else output))

    def fail(
        self,
        message: str,
        *,
        business: bool = False,
        code: str | None = None,
        details: Any = None,
        retry_after: Duration | None = None,
    ) -> None:
        """Settle as a failure now, or raise `LeaseLost`. `retry_after` replaces the back-off."""
        self._settle(failure(message, business, code, details, retry_after))

    def release(self) -> None:
        """Give the item back without using an attempt, or raise `LeaseLost`."""
        self._settle(RELEASE)

    def _begin(self) -> bool:
        """Start the item, unless it was lost or cancelled since its claim."""
        try:
            self.check()
            self._refuse_repeat()
            self.start()
        except (LeaseLost, Cancelled, BusinessException) as error:
            self.__exit__(None, error, None)
            return False
        self._has_begun = True
        return True

    def _times_given_back(self, reason: Reason) -> int:
        """A server of 0.3 keeps no counts, so any earlier claim may have ended for this reason."""
        counts = self.raw.get("interruptions")
        return self.fence - 1 if counts is None else int(counts.get(reason, 0))

    def _must_run_alone(self) -> bool:
        until = self.raw.get("aloneUntil")
        return self._is_suspect and (until is None or self._now() < _wire.parse_time(until))

    def _refuse_repeat(self) -> None:
        """A job queue retries even business failures. Work whose result could not be saved must not run again."""
        failed = parse_failure(self.raw) if self.attempts > 1 else None
        if failed and failed.kind == "business" and failed.code in UNSAVABLE_CODES:
            raise BusinessException(failed.message, failed.code, failed.details)

    def _is_in_doubt(self) -> bool:
        """Whether only the server can tell if work may go on."""
        is_stale = monotonic() - self._renewed >= self._lease
        return is_stale and not (self.lost or self._queue_worker.aborting or self._time_left() == 0)

    def _reason_to_stop(self) -> ActaError | None:
        return self._reason_of_job() or (
            Cancelled("the worker is shutting down") if self._queue_worker.aborting else None
        )

    def _reason_of_job(self) -> ActaError | None:
        if self._time_left() == 0:
            return AttemptTimedOut(f"{self.id} has timed out")
        if self.lost:
            return LeaseLost(f"{self.id} no longer belongs to this robot")
        return Cancelled(f"{self.id} was cancelled") if self.cancel_requested else None

    def _conclude(self, error: BaseException | None) -> None:
        """Choose the outcome of a block or handler that has ended."""
        error = self._damage or error
        if error is None and self._pending.has_halted:
            error = self._pending.leave(self)
        error = self._calls.find_forgotten() if error is None else ungroup(error)
        if error is None:
            try:
                self._outcome = success(self._cipher, self.id, self.output)
            except UNENCODABLE as invalid:
                self._conclude(UnsavableResult(f"the output is not JSON: {invalid}"))
        elif isinstance(error, Suspend):
            self._outcome = error.choose_outcome()
        elif self._is_shutdown(error):
            self._outcome = give_back("shut-down", STOPPED) if self._has_begun else RELEASE
        elif isinstance(error, Cancelled) and not isinstance(error, AttemptTimedOut):
            self._outcome = {"outcome": "cancelled"}
        elif self.lost and isinstance(error, LeaseLost):
            self._outcome = RELEASE
        elif self._is_interruption(error):
            self._outcome = self._interrupted(from_exception(error))
        else:
            self._outcome = self._outcome_of_error(error)
            self._failure_log.note(self._outcome, error)

    def _outcome_of_error(self, error: BaseException) -> Outcome:
        if isinstance(error, AttemptTimedOut):
            return self._outcome_of_timeout()
        return self._excused("outage", from_exception(error)) if is_outage(error) else from_exception(error)

    def _outcome_of_timeout(self) -> Outcome:
        if self._contact.has_waited:
            return self._excused("outage", TIMED_OUT)
        if self._shares_deadline:
            return self._excused("batch-failed", TIMED_OUT)
        if self._was_held_up or not self._has_begun or monotonic() > self._deadline + _FROZEN:
            return self._excused("interrupted", TIMED_OUT)
        return TIMED_OUT

    def _excused(self, reason: Reason, cause: Outcome) -> Outcome:
        """For a failure that is not the job's own. It stands only if the job must not run twice."""
        return give_back(reason, cause) if self.raw["retryable"] or not self._has_begun else cause

    def _interrupted(self, cause: Outcome) -> Outcome:
        """A batch that is interrupted again must shrink, or the job that causes it would fail all the others."""
        must_shrink = self._shares_deadline and self._times_given_back("interrupted")
        return give_back("batch-failed" if must_shrink else "interrupted", cause)

    def _is_shutdown(self, error: BaseException) -> bool:
        is_cancel = isinstance(error, Cancelled) and not isinstance(error, AttemptTimedOut)
        return (is_cancel and self._queue_worker.aborting) or isinstance(error, LoopEnded)

    def _is_interruption(self, error: BaseException) -> bool:
        if isinstance(error, CalledProcessError):
            return self._is_ended_by_shutdown(error.returncode)
        return isinstance(error, KeyboardInterrupt)

    def _is_ended_by_shutdown(self, status: int) -> bool:
        """Whether this worker's stop signal gave the job's program its exit status."""
        shutdown = self._queue_worker.shutdown
        return bool(shutdown and shutdown.has_ended(status))

    def _settle(self, outcome: Outcome) -> None:
        self._queue_worker.owner.require(self.id)
        if self._outcome is not None:
            raise ActaError(f"{self.id} is already settled")
        self._is_sent, self._outcome = True, outcome
        self._send_outcome()
        self._require_lease()

    def _send_outcome(self) -> None:
        try:
            self._queue_worker.settle([self])
        except Exception:
            # Stop renewing the lease, so that the job can run again.
            self._queue_worker.lose(self, "it could not be settled")
            raise

    def _require_lease(self) -> None:
        if self.lost:
            raise LeaseLost(f"{self.id} no longer belongs to this robot")

    def _confirm_lease(self) -> None:
        self._queue_worker.renew([self])
        self._require_lease()

    @contextmanager
    def _explaining_refusals(self) -> Iterator[None]:
        """A token that only consumes cannot read a job that another token has claimed since. That is a lost lease."""
        try:
            with self._contact.as_current():
                yield
        except ApiError as error:
            if error.code in ("forbidden", "not-found"):
                self._confirm_lease()
            raise

    def _run(self, operation: Operation[T], outlasts_timeout: bool = False) -> T:
        """Run an operation under this claim. It waits out an outage."""
        self._queue_worker.owner.require(self.id)
        try:
            with self._explaining_refusals():
                return self._queue_worker.run(operation, self, outlasts_timeout)
        except LeaseLost as error:
            if self._outcome is None:
                self._queue_worker.lose(self, str(error))
            raise
        except Unavailable:
            self._require_lease()
            raise

    def _report(self, kind: str, **body: Any) -> httpx.Response:
        self._queue_worker.owner.require(self.id)
        try:
            with self._contact.as_current():
                return self._queue_worker.post(f"{_wire.job_path(self.id)}/{kind}", {"fence": self.fence, **body})
        except (LeaseLost, ApiError) as error:
            if isinstance(error, ApiError) and error.code != "not-found":
                raise
            if self._outcome is None:
                self._queue_worker.lose(self, str(error))
            raise LeaseLost(str(error)) from None

    def _now(self) -> datetime:
        """The server's time, whatever this machine's clock says."""
        return self._leased_at + timedelta(seconds=monotonic() - self._received)

    def _time_left(self) -> float | None:
        """The seconds until the attempt times out."""
        return max((self.timeout_at - self._now()).total_seconds(), 0) if self.timeout_at else None

    def _time_until(self, part: float) -> float:
        """The seconds until this part of the ledger's timeout has passed. `timeout_at` may have been moved."""
        if "timeoutAt" not in self.raw:
            return _wire.FOREVER
        start, end = _wire.parse_time(self.raw["claimedAt"]), _wire.parse_time(self.raw["timeoutAt"])
        return (start + (end - start) * part - self._now()).total_seconds()
