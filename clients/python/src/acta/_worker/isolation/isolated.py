"""Runs each handler in a child process, which can be killed and replaced."""

import atexit
import multiprocessing
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from datetime import timedelta
from queue import SimpleQueue
from typing import cast

from ..._model.errors import ActaError, AttemptTimedOut, ProcessDied
from ..._model.wire import FOREVER, parse_time
from ..._runtime.clock import monotonic
from ..._runtime.logger import logger
from ..._transport.lending import lend
from ..ahead import Ahead
from ..attempt import Attempt
from ..call import Call
from ..outcome import Outcome, may_stop_claims
from ..pool import Pool
from ..shutdown import join_until
from ..signals import is_from_stop_signal
from . import process_group
from .child import NAME, Answer, Claimed, LostTime, Question, Report, SetUp, Start, Stop, main

# How long a child has between the request to stop and its kill. A shutdown waits a little longer.
_NOTICE = 3.0
# How long before the ledger's deadline a child is killed, so that it has gone before another job gets the lane and the
# limits.
_DEADLINE_MARGIN = 0.5
_START_TIMEOUT = 300.0
_RELOAD_PAUSES = (1, 2, 4, 8, 15, 30)
# The end of a shutdown is kept for giving jobs back.
_SIGN_OFF_TIME = 1.5
_TICK = 0.05
_UNKNOWN_STATUS = 255
_IDLE_DEATH = "an idle child process has died (%s)"

# Not `fork`, which Windows lacks, and which would copy the locks and connections of the worker's threads.
_CONTEXT = multiprocessing.get_context("spawn")


@dataclass(frozen=True, kw_only=True)
class Isolation:
    """When a worker replaces a child: after `max_jobs`, or after a job that leaves it above `max_memory` bytes."""

    max_jobs: int | None = None
    max_memory: int | None = None

    def __post_init__(self) -> None:
        for name, value in vars(self).items():
            if value is not None and (type(value) is not int or value < 1):
                raise ValueError(f"{name} must be a whole number of at least 1, not {value!r}")


class Isolated:
    """One thread for each slot tends one child after another."""

    def __init__(self, pool: Pool, isolation: Isolation, set_up: SetUp) -> None:
        self._pool = pool
        self._isolation = isolation
        self._set_up = set_up
        self._is_closed = False
        self._has_loaded = False
        self._children: set[_Child] = set()
        # None tells a thread to exit.
        self._ready: SimpleQueue[Call | None] = SimpleQueue()
        # No job is claimed for a child that is still starting, because the wait would use up the job's timeout.
        for _ in range(pool.concurrency):
            pool.withhold()
        self._threads = [pool.spawn(f"child-{number}", self._tend) for number in range(pool.concurrency)]
        # A program may exit while its worker runs on a daemon thread. `multiprocessing` would wait for the children.
        atexit.register(self.close)

    def start(self, calls: list[Call]) -> None:
        for call in calls:
            self._ready.put(call)

    def watch(self) -> None:
        pass

    def close(self) -> None:
        if self._pool.queue_workers.owner.forked:
            return
        atexit.unregister(self.close)
        self._is_closed = self._pool.shutdown.requested = True
        self._pool.queue_workers.abort()
        for _ in self._threads:
            self._ready.put(None)
        if any(queue_worker.leaves_handlers for queue_worker in self._pool.queue_workers.queues):
            self._kill_children()
        join_until(min(self._pool.shutdown.deadline - _SIGN_OFF_TIME, monotonic() + 2 * _NOTICE), self._threads)
        self._kill_children()

    def _kill_children(self) -> None:
        for child in self._children.copy():
            child.send_kill()

    def _tend(self) -> None:
        while child := self._start_child():
            self._children.add(child)
            try:
                while not child.is_spent:
                    if not self._run(child, self._ready.get()):
                        return
            finally:
                child.close()
                self._children.remove(child)

    def _start_child(self) -> "_Child | None":
        """Return none during a shutdown."""
        shutdown, pauses = self._pool.shutdown, iter(_RELOAD_PAUSES)
        try:
            while not shutdown.requested:
                try:
                    return self._load_child()
                except (ActaError, OSError) as error:
                    # Once a child has run, another's failure to load may be temporary, as during a database's restart.
                    if not (self._has_loaded and (pause := next(pauses, None))):
                        raise
                    logger.error("%s; trying again in %d s", error, pause)
                    resume_at = monotonic() + pause
                while monotonic() < resume_at and not shutdown.requested:
                    time.sleep(_TICK)
        except BaseException as error:
            self._pool.fail(error)  # Before the slot is offered.
        finally:
            self._pool.vacate()
        return None

    def _load_child(self) -> "_Child | None":
        shutdown, child = self._pool.shutdown, _Child(self._set_up, self._isolation)
        deadline = monotonic() + _START_TIMEOUT
        if child.receive(lambda: 0 if shutdown.requested else deadline - monotonic()):
            self._has_loaded = True
            return child
        status = child.kill()
        if shutdown.requested or (is_from_stop_signal(status) and shutdown.follows_child()):
            return None
        cause = process_group.describe_exit(status) if monotonic() < deadline else "it took too long"
        raise ActaError(f"a child process could not load the handlers ({cause}); see its standard error")

    def _run(self, child: "_Child", call: Call | None) -> bool:
        if call is None:
            return False
        child.run(call, lambda: self._is_closed)
        if child.is_spent:
            self._pool.withhold()
        self._pool.finish(call)
        return True


class _Child:
    def __init__(self, set_up: SetUp, isolation: Isolation) -> None:
        self.is_spent = False
        self._jobs_left = isolation.max_jobs or FOREVER
        self._max_memory = isolation.max_memory or FOREVER
        self._is_killed = False
        self._marker = process_group.new_marker()
        self._pipe, theirs = _CONTEXT.Pipe()
        watched, self._lifeline = _CONTEXT.Pipe(duplex=False)
        private = set_up.endpoint.private
        with theirs, watched, lend(private) if private else nullcontext() as lent:
            arguments = (theirs, watched, set_up, self._marker, private and (private, lent))
            # Not a daemon, which could not start processes of its own.
            self._process = _CONTEXT.Process(target=main, args=arguments, name=NAME, daemon=False)
            self._process.start()
        self._guard = process_group.Guard(cast(int, self._process.pid), self._marker, self._lifeline)

    def run(self, call: Call, is_closed: Callable[[], bool]) -> None:
        """Give each job an outcome. If the call was stopped, nothing of the child is left."""
        if self._status() is not None:
            logger.warning(_IDLE_DEATH, process_group.describe_exit(self.kill()))
            return call.release()
        if reason := call.reason_to_stop():
            return call.stop(reason)
        if any(attempt.is_in_doubt() for attempt in call.attempts):
            return call.release()
        for attempt in call.attempts:
            call.queue_worker.leave_timeout(attempt)  # The child must be gone before its timeout is reported.
        watch = _Watch(call, self._send, is_closed)
        source, jobs = call.queue_worker, list(map(_describe, call.attempts))
        self._send(Start(source.path, source.serves_failures, jobs, source.http.endpoint.ledger_ids))
        report = self._follow(call, watch)
        reason = watch.reason or call.reason_to_stop()
        if report:
            self._jobs_left -= len(call.attempts)
            self.is_spent = self._jobs_left <= 0 or report.memory > self._max_memory
            if reason:  # The handler may have left processes behind.
                self.kill()
            return None
        cause = process_group.describe_exit(status := self.kill())
        if not reason and call.attempts[0].stage == "claimed":  # Receiving these jobs may have killed the child.
            logger.warning(_IDLE_DEATH, cause)
        elif not reason:
            logger.warning("the process of %s has died (%s)", call, cause)
        return call.stop(reason or ProcessDied(cause, status))

    def _follow(self, call: Call, watch: "_Watch") -> Report | None:
        """Serve the child until it reports the end of the call. Returns none if it dies or runs out of time."""
        while message := self.receive(watch.time_to_kill):
            if isinstance(message, Question):
                # The position is out of range if a thread of an earlier call is asking.
                attempt = call.attempts[min(message.position, len(call.attempts) - 1)]
                self._send(Answer(message.number, call.queue_worker.observe(attempt, message.origin)))
            elif isinstance(message, LostTime):
                _record_lost_time(call, message)
            else:
                _record(call, message)
                if message.has_ended:
                    return message
        return None

    def receive(self, time_left: Callable[[], float]) -> Report | Question | LostTime | None:
        """Return none if the child has died and all its reports are read, or if there is no time left."""
        with suppress(EOFError, OSError):
            while True:
                # A process that the child has forked can keep the pipe open after its death.
                wait = min(time_left(), _TICK) if self._status() is None else 0
                if self._pipe.poll(max(wait, 0)):
                    message: Report | Question | LostTime = self._pipe.recv()
                    return message
                if wait <= 0:
                    return None
        # The child closes the pipe while it exits, and a kill at that moment would replace its exit status.
        deadline = monotonic() + _NOTICE
        while self._status() is None and monotonic() < deadline and time_left() > 0:
            time.sleep(0.005)
        return None

    def send_kill(self) -> None:
        self.is_spent = True
        if not self._is_killed and self._process.pid:
            self._is_killed = True
            process_group.kill(self._process.pid, self._marker)
            self._process.kill()

    def kill(self) -> int:
        """Kill the child and its descendants, and return its exit status."""
        self.send_kill()
        while (status := self._status()) is None:
            time.sleep(0.001)
        self._guard.dismiss()
        self._lifeline.close()
        return status

    def close(self) -> None:
        """Let an idle child run its exit handlers, which may flush traces and error reports."""
        self._send(None)
        self._process.join(_NOTICE)
        self.kill()
        self._pipe.close()

    def _status(self) -> int | None:
        if self._process.exitcode is None and self._process.pid and process_group.is_reaped(self._process.pid):
            # Another thread's `Process.start` is about to record the status, or else the application has reaped the
            # child.
            time.sleep(_TICK)
            return _UNKNOWN_STATUS if self._process.exitcode is None else self._process.exitcode
        return self._process.exitcode

    def _send(self, message: Start | Stop | Answer | None) -> None:
        with suppress(OSError):  # `receive` notices a dead child.
            self._pipe.send(message)


def _describe(attempt: Attempt) -> Claimed:
    return Claimed(
        attempt.raw, (attempt.now() - parse_time(attempt.raw["claimedAt"])).total_seconds(), attempt.timeout_at
    )


def _record(call: Call, report: Report) -> None:
    for attempt in call.attempts:
        attempt.start()
    for index, outcome in report.outcomes:
        attempt = call.attempts[index]
        if outcome and attempt.end_with(outcome) and report.has_ended and _is_unlogged(outcome):
            attempt.failure_log.note(outcome, None)
        if report.are_settled:
            attempt.hand_over()
            call.queue_worker.forget([attempt])
    if call.queue_worker.ahead and not report.has_ended:
        _follow_settle(call.queue_worker.ahead, [call.attempts[index] for index, _ in report.outcomes], report)


def _follow_settle(ahead: Ahead, attempts: list[Attempt], report: Report) -> None:
    """Wait for a child's own settle. If the child dies first, the parent's settle takes its place."""
    if report.are_settled and any(may_stop_claims(attempt.outcome) for attempt in attempts):
        ahead.recheck()
    if report.are_settled or report.has_settle_failed:
        ahead.end(attempts)
    else:
        # Another thread settles a taken job, and may end that wait before it has begun here.
        ahead.expect_settle(attempt for attempt in attempts if attempt.stage == "concluded" and not attempt.is_taken)


def _is_unlogged(outcome: Outcome) -> bool:
    """The child has logged a failure without facts, and that of a whole batch."""
    return "facts" in outcome and "batch" not in outcome["facts"]


def _record_lost_time(call: Call, lost: LostTime) -> None:
    first = call.attempts[0]
    if lost.claim != (first.id, first.fence):
        return
    if lost.waited > first.contact.waited:
        first.contact.note_wait(lost.waited - first.contact.waited)
    for attempt, step in zip(call.attempts, lost.steps, strict=True):
        attempt.frozen_in_child, attempt.history.interrupted = lost.frozen, step


class _Watch:
    """Asks a child to stop its jobs, and decides when it has had enough time."""

    def __init__(self, call: Call, send: Callable[[Stop], None], is_closed: Callable[[], bool]) -> None:
        self.reason: ActaError | None = None
        self._call = call
        self._send = send
        self._is_closed = is_closed
        self._told = Stop()
        self._kill_at = FOREVER
        earliest = min(call.attempts, key=lambda attempt: attempt.time_until(1))
        if (time_left := earliest.time_until(1)) != FOREVER:
            tenth = (time_left - earliest.time_until(0)) / 10
            time_left -= min(_DEADLINE_MARGIN, tenth)
            self._kill_at = monotonic() + time_left
            for attempt in call.attempts:
                stop_at = attempt.now() + timedelta(seconds=time_left - min(_NOTICE, tenth))
                attempt.timeout_at = min(attempt.timeout_at or stop_at, stop_at)

    def time_to_kill(self) -> float:
        call, now = self._call, monotonic()
        if not self.reason:
            if reason := call.reason_to_stop():
                self.reason, self._kill_at = reason, min(self._kill_at, now + _NOTICE)
            if not isinstance(reason, AttemptTimedOut):  # The child knows its deadline.
                self._tell_changes()
        return 0 if self._is_closed() or call.queue_worker.leaves_handlers else self._kill_at - now

    def _tell_changes(self) -> None:
        lost = tuple(index for index, attempt in enumerate(self._call.attempts) if attempt.is_gone)
        cancelled = tuple(index for index, attempt in enumerate(self._call.attempts) if attempt.cancel_requested)
        if (stop := Stop(lost, cancelled, self._call.queue_worker.aborting)) != self._told:
            self._told = stop
            self._send(stop)
