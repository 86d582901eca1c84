"""Saving and reading the steps of a claimed job."""

import asyncio
from functools import partial
from typing import Any, TypeVar

from ..._model.codec import describe_encrypted
from ..._model.errors import ActaError, ApiError, Cancelled, LeaseLost, TooLarge, Undecryptable, UnsavableResult
from ..._runtime.clock import monotonic
from ..attempt import Attempt
from ..outcome import REFUSED_CODE
from ..undecryptable import decrypt
from . import spawn_parts, step_types
from .history import AGAIN_PREFIX, AWAITED_PREFIX, ENTRY_PREFIX, FAILED_PREFIX, SPAWN_PREFIX, TYPES_PREFIX, Scope, short
from .step_types import Facts
from .unsaved import StepFailure

E = TypeVar("E", bound=Exception)

_RESERVED = (
    "sleep:",
    ENTRY_PREFIX,
    SPAWN_PREFIX,
    AGAIN_PREFIX,
    AWAITED_PREFIX,
    "acta.children:",
    "acta.wait:",
    "acta.patch:",
)
_MAX_NAME_BYTES = 200
# How much longer than twice its first time an abandoned call waits to be cancelled again.
_ABANDON_PATIENCE = 5.0


def check_text(name: str, kind: str = "step") -> None:
    if not isinstance(name, str) or not name.isprintable() or not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
        raise ValueError(f"invalid {kind} name {name!r}: use 1 to {_MAX_NAME_BYTES} bytes of printable text")


def check_name(name: str) -> None:
    check_text(name)
    if name.startswith(_RESERVED):
        raise ValueError(f"invalid step name {name!r}: the prefixes {', '.join(_RESERVED)} are reserved")


def read(attempt: Attempt) -> dict[str, Any]:
    """The saved steps. Only the first call can make a request, and in a job's first run none does."""
    history = attempt.history
    if history.saved is not None:
        return history.saved
    with history.lock:
        if history.saved is None:
            saved = {} if attempt.fence == 1 else _fetch(attempt)
            history.earlier, history.saved = frozenset(saved), saved
        return history.saved


async def read_async(attempt: Attempt) -> dict[str, Any]:
    history = attempt.history
    # The thread may have the steps before its branch has resumed, and a later branch must not overtake that one.
    if history.is_being_read or (history.saved is None and attempt.fence > 1):
        history.is_being_read = True
        try:
            await attempt.calls.run_in_turn(partial(attempt.in_thread, read, attempt))
        finally:
            history.is_being_read = False
    return read(attempt)


def _fetch(attempt: Attempt) -> dict[str, Any]:
    reply = attempt.get("steps")
    saved = {step["name"]: decrypt_step(attempt, step["name"], step["value"]) for step in reply["items"]}
    history, replay = attempt.history, reply["replay"]
    history.known = reply.get("known", {})
    history.parts = spawn_parts.take_parts(replay["calls"])
    history.load(replay["calls"], replay.get("last"), replay.get("around", []))
    history.troubled_children = replay.get("children", 0)  # Of the waits inside steps, which this run may skip.
    return saved


def decrypt_step(attempt: Attempt, name: str, stored: Any) -> Any:
    value = decrypt(attempt, stored)
    if name.startswith(ENTRY_PREFIX) and "payload" in value:
        value["payload"] = decrypt(attempt, value["payload"])
    return value


def ask(attempt: Attempt, kind: str, **question: Any) -> dict[str, Any]:
    """Have the server decide about a wait, a patch, a retry or a limit."""
    options = {"collect": True} if kind == "signal" else {}
    try:
        with attempt.history.lock, attempt.explaining_refusals():
            return dict(attempt.report("waits", question={"kind": kind, **question}, **options).json())
    except ApiError as error:
        if error.code == "invalid":
            raise ValueError(str(error)) from None
        raise


def check_start(attempt: Attempt, scope: Scope) -> None:
    """Raise unless a step, a spawn or a wait may start. It makes a request only if `attempt.is_in_doubt()`."""
    try:
        attempt.stop_if_ended()
        attempt.check()
    except ActaError as error:
        raise refuse(attempt, scope, error) from None
    if scope.outer and any(each.is_void for each in scope.chain):
        raise ActaError(f"a try of the step {scope.id!r} has ended, so it cannot start another step or a wait")
    for check in attempt.unsaved.cancel_checks.copy().values():
        check()


async def await_cancel(attempt: Attempt, seconds: float) -> None:
    """Give the handler time to cancel a call again, which an earlier run has cancelled after this long."""
    if await attempt.calls.ends_within(2 * seconds + _ABANDON_PATIENCE):
        raise asyncio.CancelledError


def refuse(attempt: Attempt, scope: Scope, error: E) -> E:
    """Keep the enclosing steps from being saved, and after a cancel the job from going on, even if this is caught."""
    if type(error) is Cancelled and attempt.cancel_requested:
        attempt.end_regardless(error)
    for each in scope.chain:
        each.ending = each.ending or error
    return error


def end_run(attempt: Attempt, scope: Scope, error: E) -> E:
    """For an error that a later run would not meet, so that the handler must not choose its path by it."""
    if not isinstance(error, Cancelled | LeaseLost):
        attempt.end_regardless(error)
    return refuse(attempt, scope, error)


async def due_failures_async(attempt: Attempt, scope: Scope, name: str | None = None) -> list[StepFailure]:
    """A failure in another branch may still be on its way to end the handler."""
    if not attempt.unsaved.due(scope, name):
        return []
    await attempt.calls.let_cancellations_arrive()
    due = attempt.unsaved.due(scope, name)
    if due and attempt.calls.has_raised:  # The next run repeats those steps, so nothing may build on their failures.
        raise asyncio.CancelledError
    return [] if attempt.calls.is_ending else due


def save_unsaved(attempt: Attempt, scope: Scope, failures: list[StepFailure]) -> None:
    """Save these failures, and all notes."""
    unsaved = attempt.unsaved
    try:
        with attempt.history.lock:
            return_signals(attempt, failures)
            for failure in failures:
                if failure in unsaved.failures:
                    if failure.note:
                        _post(attempt, failure.note, True, True)
                    name = FAILED_PREFIX + failure.id
                    is_cancelled = _post(attempt, name, failure.value, _encrypt(attempt, name, failure.value))
                    failure.is_saved, attempt.history.last_saved = True, failure.id
                    unsaved.discard(failure)
                    _raise_if(attempt, is_cancelled)
            for name, value in unsaved.notes.copy().items():
                is_cancelled = _post(attempt, name, value, value)
                del unsaved.notes[name]
                _raise_if(attempt, is_cancelled)
    except ActaError as error:
        raise end_run(attempt, scope, error) from error.__cause__


def return_signals(attempt: Attempt, failures: list[StepFailure]) -> None:
    """Let later calls have the signals of the dropped ones."""
    if dropped := attempt.unsaved.due_signal_calls(failures):
        after_ms = round((monotonic() - min(call.began_at for call in dropped)) * 1000)
        ask(attempt, "dropped", keys=[call.key for call in dropped], afterMs=after_ms)
        attempt.unsaved.signal_calls.difference_update(dropped)


def save(attempt: Attempt, name: str, value: Any, stored: Any, period: str | None = None) -> None:
    """Raises Cancelled, after saving, if a cancel has been requested."""
    is_cancelled = _post(attempt, name, value, stored, period)
    attempt.failure_log.has_saved_step = True
    _raise_if(attempt, is_cancelled)


def _post(attempt: Attempt, name: str, value: Any, stored: Any, period: str | None = None) -> bool:
    """Return whether a cancel has been requested."""
    try:
        with attempt.history.lock:
            reply = attempt.report("steps", {"Acta-Period": period} if period else None, name=name, value=stored)
    except ApiError as error:
        if error.status not in (400, 413):
            raise
        raise refusal(name, error) from error
    read(attempt).setdefault(name, value)
    return reply.status_code == 200 and bool(reply.json().get("cancelRequested"))


def _raise_if(attempt: Attempt, is_cancelled: bool) -> None:
    if is_cancelled:
        raise attempt.cancelled()


def prepare(attempt: Attempt, name: str, result: Any) -> tuple[Any, Any, Facts]:
    """A step's result as later runs will read it and as the ledger will store it, and its types."""
    cipher = attempt.cipher
    try:
        value, types = step_types.dump(result, cipher.encrypts)
    except Exception as error:  # A model's own validators run here.
        if cipher.encrypts and not isinstance(error, TypeError):
            raise UnsavableResult(describe_encrypted(_unsavable(name), error)) from None
        raise UnsavableResult(f"{_unsavable(name)}: {error}") from (None if cipher.encrypts else error)
    if cipher.encrypts:
        try:
            value = cipher.decrypt(value)  # If it is an envelope already, match what later runs will get.
        except Undecryptable as error:
            raise refusal(name, error) from error
    return value, _encrypt(attempt, name, value), types


def types_note(attempt: Attempt, step: str) -> tuple[Facts, str]:
    """The types of a step's result, and the name under which to save others.

    A note cannot be changed, and may outlast its result, as after a crash or a restart. So the last one counts.
    """
    saved, types, number, step = read(attempt), {}, 1, short(step)
    while (name := f"{TYPES_PREFIX}{number}:{step}") in saved:
        types, number = saved[name], number + 1
    return types, name


def save_result(attempt: Attempt, step: str, saved_as: str, prepared: tuple[Any, Any, Facts], period: str) -> None:
    """The types come first, so that no run finds the result without them."""
    value, stored, types = prepared
    with attempt.history.lock:
        noted, note = types_note(attempt, step)
        if types != noted and saved_as not in read(attempt):
            _post(attempt, note, types, types)
        save(attempt, saved_as, value, stored, period)


def _encrypt(attempt: Attempt, name: str, value: Any) -> Any:
    try:
        return attempt.cipher.encrypt(value, f"{attempt.id} {name}") if attempt.cipher.encrypts else value
    except (TooLarge, Undecryptable) as error:
        raise refusal(name, error) from error


def refusal(name: str, reason: object) -> UnsavableResult:
    """For a result that the ledger does not take."""
    refused = UnsavableResult(f"{_unsavable(name)}: {reason}")
    refused._code = REFUSED_CODE
    return refused


def _unsavable(name: str) -> str:
    what = "failure" if name.startswith(FAILED_PREFIX) else "result"
    return f"the {what} of the step {name.removeprefix(AWAITED_PREFIX).removeprefix(FAILED_PREFIX)!r} cannot be saved"


def result_of(attempt: Attempt, name: str, value: Any, types: Facts) -> Any:
    """What a step's saved `value` stands for."""
    try:
        return step_types.load(value, types)
    except ValueError as error:
        if attempt.cipher.encrypts:
            raise ValueError(describe_encrypted(f"the step {name!r} no longer fits its type", error)) from None
        raise
