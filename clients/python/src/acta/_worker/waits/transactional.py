"""A step whose record commits in the application's transaction, together with the writes of its function."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, TypeVar, cast

from ..._model.errors import ActaError, LeaseLost, UnsavableResult
from ..._transaction.connection import Driver
from ..._transaction.savepoints import NoTransaction, Savepoint, TransactionEnded, savepoint_on
from ..._transaction.staging import Statements
from ..._transaction.step_record import CancelRequested, StepRecord, StepRefused, UnknownJob
from ..attempt import Attempt
from ..uncommitted.usage import TransactionalWork
from . import commits, misuse, steps
from .history import UNDONE_PREFIX, History
from .retries import StepOptions
from .step_call import StepCall
from .step_try import Failed, Try

T = TypeVar("T")

_NO_TRANSACTION = (
    "the connection commits each statement by itself; call the step inside `with connection.transaction():`, "
    "`with Session.begin():` or `with transaction.atomic():`"
)
_DJANGO_IS_BLOCKING = (
    "Django has no async transactions; put `transaction.atomic()` and `item.step_in` into a plain function, "
    "and await that with `sync_to_async`"
)

# The innermost running step of each connection, by the connection's `id`. Jobs may share a connection.
_innermost: dict[int, TransactionalStep] = {}
# The steps whose functions have led to the current task or thread.
_enclosing: ContextVar[tuple[TransactionalStep, ...]] = ContextVar("acta.transactional_steps", default=())


class TransactionalStep(StepCall):
    """One call of `step_in`. What it saves stays out of the run's saved steps, because it may be rolled back."""

    _is_transactional = True

    def __init__(
        self,
        attempt: Attempt,
        connection: Any,
        name: str,
        work: Callable[[], Any],
        options: StepOptions,
        is_async: bool,
    ) -> None:
        if isinstance(connection, str):
            raise TypeError("the connection comes first, and then the step's name: step_in(connection, name, work)")
        super().__init__(attempt, name, options)
        misuse.check_function(name, work)
        self._work = work
        self._driver = driver = Driver(connection)
        if not is_async and (driver.is_async or inspect.iscoroutinefunction(work)):
            raise self._needs_aio()
        if is_async and driver.package == "django":
            raise TypeError(_DJANGO_IS_BLOCKING)
        if is_async and not driver.is_async:
            raise TypeError(f"{type(driver.connection).__name__} would block the event loop; use item.step_in")
        # None while the step does not have the connection to itself.
        self._savepoint: Savepoint | None = None
        self._outer: TransactionalStep | None = None
        # Whether its function has been called, and is neither saved nor cancelled.
        self._may_have_written = False
        # The steps inside its savepoint, whose commit the run must confirm unless that savepoint is rolled back.
        self._saved: list[tuple[History, str, str | None]] = []

    def _new_record(self, step: str) -> StepRecord:
        """The test kit replaces it."""
        return StepRecord(self._driver, self._attempt.queue, self._attempt.id, self._attempt.fence, step)

    def _needs_aio(self) -> TypeError:
        return TypeError(
            f"the step {self._name!r} has an async connection or function; "
            "use `await item.aio.step_in(...)` with an async connection, or make both blocking"
        )

    async def _before_slot(self) -> None:
        """The latest calls of this name do not count if they were rolled back."""
        undoable = self._scope.undoable.get(self._name, [])
        while undoable:
            slot, mark = undoable[-1]
            if await self._look_up(slot.id, lambda record: record.has_mark(mark) if mark else record.is_saved()):  # noqa: B023
                return
            undoable.pop()
            self._history.count(self._scope, self._name, by=-1)
            self._history.repeating.add(slot.id)
            if slot.id in self._history.watched:
                self._history.watched[slot.id] = None
            if mark:  # It was rolled back as in the first run, so the calls and their outcomes match again.
                slot.doubt = None
            else:
                slot.is_undone = True

    async def _before_replay(self) -> None:
        mark = await self._look_up(self._slot.id, lambda record: record.mark())
        self._scope.undoable.setdefault(self._name, []).append((self._slot, mark))

    async def _look_up(self, step: str, question: Callable[[StepRecord], Statements[T]]) -> T:
        async def look_up() -> T:
            self._note_connection(savepoint_on(self._driver, depth=0))
            with TransactionalWork():
                await self._execute((record := self._new_record(step)).prepare())
                return await self._execute(question(record))

        try:
            return await (self._attempt.calls.run_in_turn(look_up) if self.is_async else look_up())
        except NoTransaction as error:
            problem = self._new_record(step).problem(_NO_TRANSACTION)
            raise steps.end_run(self._attempt, self._scope, problem) from error.__cause__
        except Exception as error:
            if not isinstance(error, LeaseLost):  # The first run did not meet it.
                self._attempt.end_regardless(error)
            raise

    async def _will_call_function(self) -> bool:
        """An earlier try of an enclosing step may have saved it."""
        step = self._slot.id
        return step not in self._history.types or not await self._look_up(step, lambda record: record.is_saved())

    def _may_retry(self, error: Exception) -> bool:
        """After a conflict or on a lost connection, only a new transaction can help."""
        return super()._may_retry(error) and not self._attempt.transactions.origin_of(error)

    async def _run_once(self) -> Any:
        try:
            outcome = await self._run_in_savepoint()
        except asyncio.CancelledError:
            self._may_have_written = False
            self._scope.undoable.pop(self._name, None)
            raise
        finally:
            has_survived = await self._end()
        if not isinstance(outcome, Failed):
            self._scope.undoable.setdefault(self._name, []).append((self._slot, None))
            return steps.result_of(self._attempt, self._name, outcome, self._history.types.get(self._slot.id, {}))
        self._scope.undoable.pop(self._name, None)
        if has_survived:
            self._attempt.transactions.note_survival(outcome.error)
        return outcome

    async def _run_in_savepoint(self) -> Any:
        """Return the saved value or `Failed`."""
        record = self._new_record(self._slot.id)
        try:
            is_saved, stored = await self._open(record)
        except ActaError as error:  # The call was refused, so the handler must not go on as if it had run.
            raise steps.end_run(self._attempt, self._scope, error) from error.__cause__
        except Exception as error:
            self._history.drop_unconfirmed(self._slot.id)
            return Failed(error)
        if is_saved:  # An earlier try of an enclosing step has saved it.
            return steps.decrypt_step(self._attempt, self._slot.id, stored)
        self._history.drop_unconfirmed(self._slot.id)  # The outcome of a repeat replaces the one that was rolled back.
        this, self._may_have_written = self._new_try(), True
        if inspect.isawaitable(result := this.call(self._work)):
            if not self.is_async:
                getattr(result, "close", lambda: None)()
                raise self._needs_aio()
            result = await this.wait_for(result)
        if isinstance(result := this.outcome(result), Failed):
            return result
        with this.span:
            try:
                return await self._guarded(self._save(record, this, result))
            except ActaError:
                raise
            except Exception as error:  # Such as a constraint that a flush has violated.
                this.span.end(error)
                return Failed(error)

    async def _open(self, record: StepRecord) -> tuple[bool, Any]:
        savepoint = self._occupy_connection(record)
        try:
            with TransactionalWork():
                await self._execute(record.prepare())
                await savepoint.open()
                is_saved, stored = await self._execute(record.begin())
        except NoTransaction as error:
            raise record.problem(_NO_TRANSACTION) from error.__cause__
        if is_saved:
            await savepoint.release()
        return is_saved, stored

    async def _save(self, record: StepRecord, this: Try, result: Any) -> Any:
        attempt, step, savepoint = self._attempt, self._slot.id, cast(Savepoint, self._savepoint)
        await savepoint.flush()
        value, stored, types = steps.prepare(attempt, step, result)
        attempt.unsaved.drop_inside(this.scope)
        attempt.unsaved.drop_signal_calls(this.scope)
        if step in self._history.unconfirmed_within:  # Those are on other connections.
            await self._request(commits.confirm_within, attempt, step)
        if attempt.unsaved.notes or attempt.unsaved.due_signal_calls([]):
            await self._request(steps.save_unsaved, attempt, self._scope, [])
        await self._flush_stream()
        transaction = await self._execute(record.save(stored))
        if self._slot.is_undone:
            await self._save_note(UNDONE_PREFIX + step, True)
        noted, note = steps.types_note(attempt, step)
        if types != noted:
            await self._save_note(note, types)
        self._history.types[step] = types
        self._may_have_written = False
        await savepoint.release()
        self._saved.append((self._history, step, transaction))
        if self._outer:
            self._outer._saved += self._saved
        else:
            for history, saved, its_transaction in self._saved:
                history.note_unconfirmed(saved, its_transaction)
            attempt.calls.expect_commit(savepoint.is_transaction_open)
        return value

    async def _save_note(self, name: str, value: Any) -> None:
        """Inside the step's savepoint, so that the note commits or is rolled back with the step."""
        await self._execute((record := self._new_record(name)).prepare())
        is_saved, _ = await self._execute(record.begin())
        if not is_saved:
            await self._execute(record.save(value))

    async def _end(self) -> bool:
        """Undo a step that is not saved, and leave the connection to the next. Returns whether that still works."""
        if self._savepoint is None:
            return False
        try:
            await self._savepoint.undo()
            return self._try is not None and self._savepoint.has_survived()
        except TransactionEnded:
            if self._may_have_written:
                self._fail_for_good()
        except Exception:  # The step's own error says more, and the transaction cannot commit.
            pass
        finally:
            _enclosing.set(tuple(step for step in _enclosing.get() if step is not self))
            if self._outer:
                _innermost[id(self._savepoint.owner)] = self._outer
            else:
                del _innermost[id(self._savepoint.owner)]
            self._savepoint, self._saved, self._may_have_written = None, [], False
        return False

    def _fail_for_good(self) -> UnsavableResult:
        error = UnsavableResult(
            f"the transaction ended before the step {self._name!r} did, so the step is not saved, but its writes may "
            "have been applied; commit or roll back only after the step has ended, and never inside its function"
        )
        error._code = "transaction-ended"
        self._attempt.end_regardless(error)
        return error

    def _occupy_connection(self, record: StepRecord) -> Savepoint:
        enclosing = _enclosing.get()
        savepoint = savepoint_on(self._driver, depth=len(enclosing))
        running = _innermost.setdefault(id(savepoint.owner), self)
        if running is not self:
            if running not in enclosing:
                raise record.problem(
                    f"the step {running._name!r} is running on the same connection; "
                    "run the steps one after the other, or give each its own connection"
                )
            self._outer, _innermost[id(savepoint.owner)] = running, self
        self._savepoint = savepoint
        self._note_connection(savepoint)
        _enclosing.set((*enclosing, self))
        return savepoint

    def _note_connection(self, savepoint: Savepoint) -> None:
        self._attempt.transactions.note_connection(savepoint.owner, savepoint.is_closed)

    async def _execute(self, statements: Statements[T]) -> T:
        try:
            return await self._driver.run(statements)
        except StepRefused as error:
            raise steps.end_run(self._attempt, self._scope, steps.refusal(self._name, error)) from error.__cause__
        except TransactionEnded as error:
            raise self._fail_for_good() from error.__cause__
        except CancelRequested:
            raise self._attempt.cancelled() from None
        except LeaseLost as error:
            raise self._attempt.lose(str(error)) from None
        except UnknownJob:
            await self._request(self._attempt.confirm_lease)  # The job may have been deleted instead.
            raise
