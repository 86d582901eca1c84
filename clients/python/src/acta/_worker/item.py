"""A claimed job."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from datetime import datetime
from itertools import chain
from pathlib import Path
from typing import Any, NoReturn, TypeVar, cast

from typing_extensions import Self

from .._attachments import upload
from .._attachments.attachment import Attachment, Content, FilePath, Writable
from .._attachments.download import Downloads
from .._hooks import tracing
from .._hooks.around import Around
from .._hooks.middleware import inherited_metadata
from .._items.options import NewItem
from .._model import wire
from .._model.errors import ActaError, LeaseLost, Suspend
from .._model.job import Job
from .._model.wire import Duration
from .._model.workflow import JobResult, LinkStatus, Spawned
from .._producing.producer import BaseQueue
from .._runtime.contact import current_contact
from .async_item import AsyncItem
from .attempt import Attempt
from .outcome import RELEASE, failure, success
from .waits import emitting, family, misuse, run_end, steps, waits
from .waits.history import current_scope
from .waits.hold import Held, hold
from .waits.plain_step import PlainStep
from .waits.retries import Backoff, Errors, StepOptions
from .waits.spawning import Spawn
from .waits.transactional import TransactionalStep

T = TypeVar("T")

_MAX_PROGRESS_BYTES = 4096


_current: ContextVar[Item | None] = ContextVar("acta.item", default=None)


def current_item() -> Item:
    """The item of the handler, task or `with item:` block that is running. A batch handler has none."""
    if (item := _current.get()) is None:
        raise ActaError("no item is being processed here; call current_item() in a task that a worker runs")
    return item


def make_current(item: Item) -> Iterator[None]:
    """The middleware hook behind `current_item`."""
    attempt, outer_scope = item._attempt, current_scope.get()
    item_token, contact_token = _current.set(item), current_contact.set(attempt.contact)
    # A background task keeps the context of the handler that started it, and may go on to serve other jobs.
    metadata_token = inherited_metadata.set(lambda: item.metadata if item._is_running else {})
    was_running, item._is_running = item._is_running, True
    try:
        yield
    finally:
        item._is_running = was_running
        _current.reset(item_token)
        current_contact.reset(contact_token)
        inherited_metadata.reset(metadata_token)
        current_scope.set(outer_scope)


def _of_attempt(name: str, shown: str | None = None) -> Any:
    """An attribute that the worker changes while the handler runs."""
    return property(
        lambda item: getattr(item._attempt, shown or name), lambda item, value: setattr(item._attempt, name, value)
    )


class Item(Job):
    """A job that this robot has claimed. It has the fields of `Job`, as they were at the claim.

    `with item:` settles it according to how the block ends, and a worker does the same for a handler:

    - If it ends normally, including by `continue`, `break` or `return`, the item succeeds with `item.output`.
    - `BusinessException` is a business failure, which is final in transaction and plain queues.
    - `AttemptTimedOut` is a system failure with the code `timeout`, and any other `Cancelled` cancels the item.
    - `Unavailable`, `KeyboardInterrupt`, a system failure after a stop signal and a timeout that is not the job's own
      doing give the item back without using an attempt, a limited number of times. An item that is not retryable fails
      at `Unavailable` and at any timeout.
    - Any other exception is a system failure with its traceback, and is retried while attempts remain.
    - If the lease was lost, the item is unchanged. `item.lost` is set and a warning is logged.

    A loop continues after these exceptions. `sys.exit` is a system failure too, but exits.

    `fence` is a number that grows with each claim, which other systems can use to reject a stale robot. `timeout_at` is
    the attempt's deadline, or `None`.

    A background thread renews the lease every third of its length, and at least every 5 seconds. Native code that holds
    the GIL for that long needs a worker with `isolation`.
    """

    timeout_at: datetime | None = _of_attempt("timeout_at")
    lost: bool = _of_attempt("lost", shown="is_gone")
    cancel_requested: bool = _of_attempt("cancel_requested")

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt.raw)
        self.output = attempt.output
        self.fence: int = attempt.fence
        self._attempt = attempt
        self._blocks: list[Around] = []
        # Whether its handler or block is in progress.
        self._is_running = False
        self._inputs = Downloads(self.id, inputs_only=True, listed=None if self.raw.get("attachments") else [])
        self._attached: set[str] = set()
        attempt.history.note_owner()

    def __enter__(self) -> Self:
        self._attempt.holder.owner.require(self.id)
        if self._attempt.is_settled:
            raise ActaError(f"{self.id} is already settled or released; process it inside the loop that claimed it")
        # In a handler, the middleware is running already.
        hooks = self._attempt.holder.middleware.handle if self._attempt.holder.is_loop and not self._blocks else []
        block = Around([make_current, tracing.handle, *hooks], self, self)
        if not block.enter() and (refusal := block.leave(None)) is not None:
            self.__exit__(None, refusal, None)
            raise refusal  # Nothing else can skip the block.
        self._blocks.append(block)
        return self

    def __exit__(self, kind: Any, error: BaseException | None, traceback: Any) -> bool:
        if self._attempt.holder.owner.forked:
            return False
        is_handled = isinstance(error, Exception | Suspend)
        if self._blocks:
            error = self._blocks.pop().leave(error)
        if self._attempt.is_settled:
            # Settled inside the block. An error cannot be recorded any more, so do not hide it.
            self._attempt.unsaved.clear()
            return isinstance(error, LeaseLost)
        run_end.prepare(self._attempt, error)
        self._attempt.conclude(error, self.output)
        if not isinstance(error, KeyboardInterrupt):  # Closing the queue worker releases it, without retries.
            self._attempt.send_outcome()
        return is_handled

    @property
    def aio(self) -> AsyncItem:
        """This item's methods as coroutines, which do not block the event loop."""
        return AsyncItem(self, self._attempt)

    def check(self) -> None:
        """Raise LeaseLost or Cancelled if work should stop. AttemptTimedOut is a kind of Cancelled.

        Makes no request, unless heartbeats have failed for a whole lease. Then it waits for the server's answer.

        An operator's cancel arrives with the next heartbeat or saved step. A job that succeeds regardless stays
        successful, unless a step or a wait has raised `Cancelled`. Those call this method, and so does `progress`.
        """
        self._attempt.check()

    def start(self) -> None:
        """Show the job as running. `Queue.items` does this itself, but a worker's jobs otherwise show as `claimed`."""
        self._attempt.report("start")

    def progress(self, text: str) -> None:
        """Call `check`, then set the progress text, cut to 4 KiB. Like `log`, it is silent during a replay."""
        self.check()
        if not self._is_silent():
            shown = wire.text(text).encode()[:_MAX_PROGRESS_BYTES].decode(errors="ignore")
            self._attempt.report("progress", text=shown)

    def log(self, text: str) -> None:
        """Append a line to the job's log, unless the run is still passing steps and waits that an earlier one saved."""
        if not self._is_silent():
            self._attempt.report("logs", text=wire.text(text).removesuffix("\n") + "\n")

    def emit(self, value: Any, *, stream: str | None = None) -> None:
        """Add an event for `Client.stream` to read: any JSON value of up to 1 MiB, which `stream` can give a name.

        It waits for the ledger only when the buffer is full. Events are durable before their step is saved or their job
        settles. A replay emits nothing again, and code that runs again replaces its earlier events.

        It raises `LeaseLost`, but not `Cancelled`. In a long blocking step, call `check` between events.
        """
        if emitting.emit(self._attempt, value, stream):
            self._attempt.flush_stream()

    def _is_silent(self) -> bool:
        steps.read(self._attempt)
        return self._attempt.history.is_silent

    @misuse.ends_run
    def step(
        self,
        name: str,
        work: Callable[[], T],
        *,
        max_attempts: int | None = None,
        backoff: Backoff = None,
        timeout: Duration | None = None,
        errors: Errors = (),
        limit: str | None = None,
        cost: int | None = None,
    ) -> T:
        """Call `work` and save its result. A later run gets that result at this call, and does not call `work`.

        If `work` is async, await the step. Each call is a new step, also in a loop, but parallel branches need their
        own names. A wait inside `work` belongs to this step.

        If the handler catches an error of `work` and goes on to another step or a wait, the error is saved too, and
        later runs raise it again with its class, arguments and data attributes. `errors` declares classes that a worker
        could not find, as when a function defines or imports them. An uncaught error retries the job.

        With `max_attempts`, the step retries by itself, also across crashes, and the job is not retried on top.
        `backoff` is as in `ItemOptions`. A short delay passes in place, and a long one frees the worker. A
        `BusinessException` is not retried, and the `retry_after` of a `SystemException` replaces the back-off. A try
        that passes `timeout` fails with `StepTimedOut`. An async function is cancelled then. A blocking one cannot be
        interrupted, so its late result is discarded.

        With `limit`, each try first takes `cost` units, or one, from the rate and the windows of the queue's limit of
        that name. A replay takes none. The wait for them passes like a delay, uses no attempt, and is no part of
        `timeout`. If there is no such limit or the cost can never fit, the job fails for good with the code
        `step-limit`. In an async handler, use `item.aio.step`, because with a `lambda` this wait would block the loop.
        Inside another step that has a limit, the job keeps its worker however long the wait is.

        Begin and commit a transaction inside `work`, or use `step_in`. If the step returns while Django or SQLAlchemy
        has uncommitted writes, it is not saved, and the job fails for good with the code `uncommitted`.

        The result keeps its type, in the first run and in later ones, if it is `bytes` or a type that a payload may
        hold and the worker has imported its class. Such a value is saved as `{"acta.type": ..., "value": ...}`. Tuples,
        named tuples, a dict's keys, `Counter`, `OrderedDict` and a `ZoneInfo` are kept too. So is a `defaultdict` of a
        built-in type; with another function it becomes a dict. Other subclasses of containers become their base class,
        unless they have their own `get` or `in`. Those, a zone with clock changes that is no `ZoneInfo`, and any other
        value raise `UnsavableResult`, which fails the job for good.
        A set comes back as a subclass that has the same order in every run. One in a pydantic model does not, and nor
        does a copy made with `set()`, so sort those before you loop over them.

        A pydantic model keeps its class, its aliased and excluded fields, its secrets and `model_fields_set`, but loses
        private attributes. It is read back before it is saved, and raises `UnsavableResult` if it would change.
        """
        step = PlainStep(self._attempt, name, work, StepOptions(max_attempts, backoff, timeout, errors, limit, cost))
        return cast(T, step.run_async() if inspect.iscoroutinefunction(work) else step.run())

    @misuse.ends_run
    def step_in(
        self,
        connection: Any,
        name: str,
        work: Callable[[], T],
        *,
        max_attempts: int | None = None,
        backoff: Backoff = None,
        timeout: Duration | None = None,
        errors: Errors = (),
        limit: str | None = None,
        cost: int | None = None,
    ) -> T:
        """Like `step`, but save the result in your open transaction, so that the writes of `work` happen exactly once.

        ```python
        with Session.begin() as session:
            receipt = item.step_in(session, "charge", lambda: charge(session, order))
        ```

        `connection` is a connection of psycopg, psycopg2 or Django, or a session or connection of SQLAlchemy. For
        asyncpg and the other async ones, use `item.aio.step_in`. Its database must be the PostgreSQL database that
        holds the ledger. Otherwise `ActaError` is raised before `work` is called.

        `work` runs in a savepoint, so if it raises or waits, it leaves no writes and the transaction can go on. It must
        write on `connection`, and must not commit or roll back. Steps on one connection may nest, but not run at once.
        If the transaction ends while `work` runs, as it can around `asyncio.gather`, later writes may commit without
        the step. The job then fails for good, with the code `transaction-ended`.

        The step is saved by your commit, which fails if the claim has been lost or the job cancelled. A call that was
        rolled back does not count, so call the step again to repeat it. Commit before you wait or succeed, and begin
        nothing but the repeat after a rollback. Otherwise the attempt fails with the code `uncommitted`, for good if it
        has saved another step since. To go on after a failed transaction, put it inside a plain `step` of another name,
        and catch that step's error. In a loop, give each turn its own name. A later run cannot tell a repeat from the
        next turn, so it fails the job for good at a new call of a name that was repeated.

        During a wait for `limit`, however long, the job keeps its worker and the transaction stays open.

        Every isolation level works. A serialization failure, a deadlock or a lost connection that ends the run uses no
        attempt, a limited number of times.
        """
        options = StepOptions(max_attempts, backoff, timeout, errors, limit, cost)
        return cast(T, TransactionalStep(self._attempt, connection, name, work, options, is_async=False).run())

    @misuse.needs_name('item.sleep(60, step="pause")')
    def sleep(self, duration: datetime | Duration, *, step: str) -> None:
        """Give the item back for `duration`, or until a time. Its code then runs from the top and passes this call.

        `step` names the wait, which keeps its deadline however the code around it changes. Each call is a new wait.

        Every wait leaves the handler with a `BaseException`, so `finally` blocks run. Even if you catch it, the job
        waits, and the handler starts no further step. Likewise, a wait, a step or a spawn that is called wrongly, as
        without a name, fails the attempt even if you catch its error.
        """
        waits.Sleep(self._attempt, duration, step).run()

    @misuse.needs_name('item.wait_signal("paid", step="payment")')
    def wait_signal(self, name: str, timeout: Duration = wire.FOREVER, *, step: str) -> Any:
        """Like `sleep`, until the signal `name` arrives. Returns its payload or raises TimeoutError."""
        return waits.SignalWait(self._attempt, name, timeout, step).run()

    @misuse.needs_name('item.take_signals("say", step="inbox")')
    def take_signals(self, name: str, *, step: str) -> list[Any]:
        """Return the payloads of the signals `name` that have arrived, oldest first, without waiting.

        Later runs get the same ones here, even if there were none. One call takes up to 1,000 signals or 16 MiB.
        """
        return waits.Inbox(self._attempt, name, step).run()

    @misuse.ends_run
    def hold_limit(self, until: datetime | Duration, *, limit: str | None = None) -> NoReturn:
        """Let no job start under this job's limit, or its partition, until a time or for a duration of up to 31 days.

        This job is given back until then without using an attempt, and then runs again from the top. `limit` names
        the limit. The default is that of the running step, or else the job's most specific one. If none applies, only
        this job waits. Steps that name the limit wait too.
        """
        limit = self._attempt.history.scope.limit if limit is None else limit
        raise Held(self._attempt, hold(self._attempt, until, limit), limit)

    @misuse.ends_run
    def patched(self, name: str) -> bool:
        """False for a job that went past this place before the call was there, else true. The answer is saved."""
        attempt = self._attempt
        return bool(waits.patched(attempt, name, attempt.unsaved.due(attempt.history.scope)))

    @misuse.ends_run
    def spawn(
        self,
        step: str,
        items: Iterable[NewItem],
        *,
        queue: str | BaseQueue | None = None,
        detached: bool = False,
        errors: Errors = (),
    ) -> Spawned:
        """Add up to 5,000 children. A later run gets the ids saved under `step`, without reading `items`.

        Without `queue`, each item goes to its task's queue, or else to this job's. In an on-failure handler, the failed
        job's takes the place of this job's. `detached` children are not awaited, and not cancelled with this job.

        The children of one queue are added all or none. If a run ends between two queues, the next adds the rest.

        The items are those of `Queue.enqueue_many`. A bare queue name is a transaction queue. Each call is a new spawn,
        and a caught error is saved, as in `step`.
        """
        return cast(Spawned, Spawn(self._attempt, step, items, queue, detached, errors).run())

    @misuse.needs_name('item.wait_for_children(step="children")')
    def wait_for_children(self, *, step: str) -> family.Children:
        """Like `sleep`, until all children spawned so far have finished in any way. Returns at once if they have."""
        return waits.ChildrenWait(self._attempt, step).run()

    def dependencies(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the jobs that this one ran after, with their outputs, in the order of its `after`."""
        return chain.from_iterable(family.related_pages(self._attempt, "dependencies", status=status))

    def attachments(self) -> list[Attachment]:
        """List the files that the job was added with."""
        return self._attempt.run(self._inputs.list_all())

    def download(self, folder: FilePath, *files: str | Attachment) -> list[Path]:
        """Save these input files in `folder`, or else all of them. Returns their paths.

        They are written as by `Client.download`. An unknown name raises `FileNotFoundError`.
        """
        return self._attempt.run(self._inputs.save(folder, files))

    def download_to(self, file: str | Attachment, stream: Writable) -> None:
        """Write an input file to a binary stream. After an error, discard what was written to the stream."""
        self._attempt.run(self._inputs.write(file, stream))

    def read_attachment(self, file: str | Attachment) -> bytes:
        """Read a whole input file into memory."""
        return self._attempt.run(self._inputs.read(file))

    def attach(self, file: FilePath | Content, name: str | None = None) -> Attachment:
        """Add a result: a path, or bytes or a binary file with a `name`. It replaces this attempt's file of that name.

        It does not call `check`, so it also works while a failure, a cancel or a timeout is being handled.

        After a settle it works until the job is claimed again, and after a timeout even then.
        """
        named = file if name is None else (name, Path(file) if isinstance(file, str) else file)
        holder = {"robot": self._attempt.holder.robot, "fence": self.fence}
        return self._attempt.run(upload.attach(self.id, holder, named, self._attached), outlasts_timeout=True)

    def succeed(self, output: Any = None) -> None:
        """Settle as a success now. Raises LeaseLost if the item is no longer this robot's."""
        self._attempt.stop_if_ended()
        if error := self._attempt.damage or self._attempt.calls.find_forgotten():
            raise error
        run_end.prepare(self._attempt, None)
        if self._attempt.objection:
            raise self._attempt.objection
        self._attempt.settle(success(self._attempt.cipher, self.id, self.output if output is None else output))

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
        self._attempt.settle(failure(message, business, code, details, retry_after))

    def release(self) -> None:
        """Give the item back without using an attempt, or raise `LeaseLost`."""
        self._attempt.settle(RELEASE)
