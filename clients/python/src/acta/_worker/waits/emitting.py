"""Takes a handler's events, and tells the stream's buffer where they stand among the steps and waits."""

import threading
from contextlib import suppress
from functools import lru_cache
from typing import Any

from ..._model.errors import ActaError, LeaseLost, TooLarge, Undecryptable
from ..._model.json import MAX_VALUE_BYTES, encode
from ..._model.wire import NAME_RULE, is_name
from ..attempt import Attempt
from ..outgoing import Event, Outgoing
from .call_order import has_handlers_context
from .history import Scope

_creating = threading.Lock()


def reopen(attempts: list[Attempt]) -> None:
    """Before the handler: discard the events that earlier runs have left void."""
    for attempt in attempts:
        with suppress(LeaseLost):  # The other jobs of its batch go on.
            attempt.flush_stream()


def emit(attempt: Attempt, value: Any, stream: str | None) -> bool:
    """Return whether the buffer is full, so that the caller must flush."""
    scope = attempt.history.scope
    _check_place(attempt, scope)
    if stream is not None:
        _check_name(stream)
    if attempt.stream is None:
        with _creating:
            attempt.stream = attempt.stream or Outgoing(has_stream=False)
    event = _event_of(attempt, attempt.stream, value, stream)
    # A try that has timed out or failed may have left a task behind, which must not write into the next.
    if any(each.is_void for each in scope.chain):
        return False
    is_full = attempt.stream.emit(scope.steps, event)
    _send_soon(attempt, attempt.stream)
    return is_full


def _check_place(attempt: Attempt, scope: Scope) -> None:
    attempt.holder.owner.require(attempt.id)
    if attempt.is_gone:
        raise attempt.reason_of_job() or LeaseLost(attempt.id)
    if attempt.outcome:
        raise ActaError(f"{attempt.id} is already settled, so its stream has ended")
    if attempt.ending:
        raise attempt.ending
    is_stranger = not scope.outer and scope.threads.owner is not threading.current_thread()
    if is_stranger and attempt.history.running and not has_handlers_context():
        raise attempt.refuse_stream(
            "an event comes from a thread that may serve a step; start the thread's function with "
            "`contextvars.copy_context().run`, or use `asyncio.to_thread`"
        )


@lru_cache
def _check_name(stream: str) -> None:
    if not is_name(stream):
        raise ValueError(f"invalid stream name {stream!r}: use {NAME_RULE}")


def _event_of(attempt: Attempt, outgoing: Outgoing, value: Any, stream: str | None) -> Event:
    # Each event has its own scope, or equal tokens would have equal ciphertext.
    scope = f"{attempt.id} event {attempt.fence} {next(outgoing.event_numbers)}"
    try:
        stored = attempt.cipher.encrypt(value, scope)
    except (TooLarge, Undecryptable) as error:
        raise attempt.refuse_stream(f"an event cannot be written: {error}") from error
    if (size := len(encode(stored))) > MAX_VALUE_BYTES:
        raise attempt.refuse_stream(f"an event has {size} bytes, but up to {MAX_VALUE_BYTES} are allowed; divide it")
    return Event(stream, stored, size)


def _send_soon(attempt: Attempt, outgoing: Outgoing) -> None:
    if not outgoing.is_flushed and outgoing.has_sender.acquire(blocking=False):
        with suppress(RuntimeError):  # The worker has closed.
            attempt.holder.executor.submit(_send, attempt, outgoing)


def _send(attempt: Attempt, outgoing: Outgoing) -> None:
    """After an error, only the handler's own next flush sends again, and so hears of it."""
    with suppress(ActaError):
        attempt.flush_stream()
        outgoing.has_sender.release()
        _send_soon(attempt, outgoing)


def note_call(attempt: Attempt, scope: Scope, key: str) -> None:
    """For a call that has just begun. Only one without a rival comes after the same events in every run."""
    is_alone = len(attempt.history.operations) == len(scope.chain) + 1
    if attempt.stream and is_alone and scope.threads.owner is threading.current_thread():
        attempt.stream.call(scope.id or "", key)


def begin_try(attempt: Attempt, scope: Scope, step: str) -> bool:
    """Return whether the step's function must wait for a flush."""
    if not attempt.stream:
        return False
    must_wait = attempt.stream.begin_try(scope.id or "", step)
    _send_soon(attempt, attempt.stream)
    return must_wait
