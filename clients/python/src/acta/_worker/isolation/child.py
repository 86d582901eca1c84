"""The inside of a child process, which runs one handler at a time for an isolated worker."""

import importlib
import multiprocessing
import os
import pickle
import sys
import threading
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from datetime import datetime
from itertools import count
from multiprocessing.connection import Connection
from queue import SimpleQueue
from typing import Any, NamedTuple

from ..._model.errors import ActaError
from ..._model.wire import Duration
from ..._runtime.logger import configure_logging
from ..._runtime.process import exit_child
from ..._transport.endpoint import Endpoint
from ..._transport.http import Http
from ..._transport.ledger_ids import LedgerIds, of_worker
from ..._transport.lending import borrow
from ..._transport.private import PrivateServer
from ..._transport.trust import Verify
from ..attempt import Attempt, join_batch
from ..call import Call
from ..coroutines import Coroutines
from ..facts import Observed, Origin, was_cut_short
from ..handlers import Handlers
from ..outcome import Outcome
from ..queue_worker import QueueWorker
from ..shutdown import Shutdown
from . import process_group
from .memory import resident_bytes

NAME = "acta-handler"

_WATCH_INTERVAL = 0.1

_has_loaded = threading.Event()


@dataclass(repr=False)
class SetUp:
    """What a child needs of its worker."""

    # Pickled, so that their modules are imported after Django is set up.
    handlers: bytes
    endpoint: Endpoint
    verify: Verify
    robot: str
    lease: Duration | None
    grace: float
    uses_django: bool
    log_level: str | None
    reports_memory: bool


class Claimed(NamedTuple):
    raw: dict[str, Any]
    # The seconds since its claim.
    age: float
    timeout_at: datetime | None


class Start(NamedTuple):
    """To the child: call the handler of these jobs."""

    path: str
    serves_failures: bool
    jobs: list[Claimed]
    # The child may have started before the worker's first request.
    ledger_ids: LedgerIds


class Stop(NamedTuple):
    """To the child: which jobs should stop, by position, and why."""

    lost: tuple[int, ...] = ()
    cancelled: tuple[int, ...] = ()
    aborting: bool = False


class Report(NamedTuple):
    """To the parent. The first one has no outcomes, and says that the child is ready."""

    # Each with the position of its job.
    outcomes: tuple[tuple[int, Outcome | None], ...] = ()
    # False when the child acknowledges a call, and while it settles jobs itself.
    has_ended: bool = True
    # Whether the server has answered the child's settle of those outcomes.
    are_settled: bool = False
    has_settle_failed: bool = False
    memory: int = 0


class Question(NamedTuple):
    """To the parent: what it has observed of a job that is concluding."""

    number: int
    position: int
    origin: Origin | None


class Answer(NamedTuple):
    number: int
    observed: Observed


class LostTime(NamedTuple):
    """To the parent, which needs it if it has to kill the call: the seconds so far, and where it is."""

    # The id and fence of the call's first job.
    claim: tuple[str, int]
    waited: float
    frozen: float
    # For each job, the step that is running.
    steps: tuple[str | None, ...]


class _LeftToParent(Shutdown):
    """A signal that reaches the whole service is left to the parent, which gives the job its grace period."""

    def request(self) -> None:
        pass


def refuse_while_loading() -> None:
    """A worker that starts when its module is imported would start again in each of its children."""
    if multiprocessing.current_process().name == NAME and not _has_loaded.is_set():
        raise ActaError(
            "with isolation, each child process imports the main script and the handlers' modules; "
            'put `worker.run()` and the rest of their work under `if __name__ == "__main__":`'
        )


def main(
    pipe: Connection, lifeline: Connection, set_up: SetUp, marker: str, loan: tuple[PrivateServer, Connection] | None
) -> None:
    """Run jobs until the parent sends None."""
    process_group.lead(marker, lifeline)
    if loan:
        borrow(*loan)
    with _LeftToParent() as shutdown:
        queue_worker = _ChildQueueWorker(pipe, set_up)
        threading.Thread(target=queue_worker.listen, args=[marker], name="acta-parent", daemon=True).start()
        if set_up.uses_django and "DJANGO_SETTINGS_MODULE" in os.environ:
            importlib.import_module("django").setup()
        handlers, coroutines = pickle.loads(set_up.handlers), Coroutines(None, shutdown)
        queue_worker.middleware = handlers.middleware
        if set_up.log_level:
            configure_logging(set_up.log_level)
        _has_loaded.set()
        queue_worker.report(Report())
        while attempts := queue_worker.inbox.get():
            report = Context().run(_run, Call(handlers.of(attempts[0]), attempts), handlers, coroutines)
            # Before the report, after which the next job may arrive.
            queue_worker.current = attempts = []
            queue_worker.report(report._replace(memory=resident_bytes()) if set_up.reports_memory else report)


def _run(call: Call, handlers: Handlers, coroutines: Coroutines) -> Report:
    error = None
    try:
        handlers.run(call, coroutines.wait)
    except BaseException as raised:
        error = raised
    if call.queue_worker.owner.forked:
        exit_child(error)
    call.conclude(error)
    del error  # Its traceback holds this frame.
    # After a stop, the parent must kill this process before the job is settled.
    last = [attempt for attempt in call.take_unsent() if _needs_own_settle(attempt)]
    if last and not call.reason_to_stop():
        with suppress(ActaError):  # The parent then tries.
            call.queue_worker.settle(last)
    for attempt in call.attempts:
        attempt.failure_log.clear()
    # The parent may kill this process next.
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            stream.flush()
    return Report(tuple(enumerate(attempt.outcome for attempt in call.attempts)))


def _needs_own_settle(attempt: Attempt) -> bool:
    """Only this process can log a handler's own failure with its exception, for which it needs the ledger's answer."""
    return attempt.failure_log.awaits_result and not was_cut_short((attempt.outcome or {}).get("facts", {}))


class _ChildQueueWorker(QueueWorker):
    """Makes the requests of handlers. The parent claims, renews the leases and is listed as the worker."""

    def __init__(self, pipe: Connection, set_up: SetUp) -> None:
        # By the time that a job arrives, the server has answered the parent's claim.
        set_up.endpoint.has_answered = True
        http = Http(set_up.endpoint, 0, None, set_up.verify)
        # Each call brings the path of its queue.
        super().__init__(http, "", set_up.robot, set_up.lease, grace=set_up.grace)
        self.inbox: SimpleQueue[list[Attempt]] = SimpleQueue()
        self.current: list[Attempt] = []
        self._pipe = pipe
        self._sending = threading.Lock()
        self._numbers = count()
        self._answers: dict[int, SimpleQueue[Observed]] = {}

    def report(self, report: Report | Question | LostTime) -> None:
        with self._sending:
            self._pipe.send(report)

    def observe(self, attempt: Attempt, origin: Origin | None) -> Observed:
        if attempt not in (current := self.current):  # A thread that the handler left behind has outlasted the call.
            return Observed(False, False, attempt.frozen)
        number = next(self._numbers)
        answer = self._answers[number] = SimpleQueue()
        self.report(Question(number, current.index(attempt), origin))
        observed = answer.get()
        return observed._replace(frozen=max(observed.frozen, attempt.frozen))

    def settle(self, attempts: list[Attempt], claim: int = 0, **options: Any) -> list[Attempt]:
        chosen = set(attempts)
        outcomes = tuple((index, attempt.outcome) for index, attempt in enumerate(self.current) if attempt in chosen)
        # Tell the parent first, or it would think that the settled jobs have lost their leases.
        self.report(Report(outcomes, has_ended=False))
        current = self.current
        try:
            super().settle(attempts, **options)
        except Exception:
            if self.current is current:
                self.report(Report(outcomes, has_ended=False, has_settle_failed=True))
            raise
        if self.current is current:  # A thread that the handler left behind may outlast the call.
            self.report(Report(outcomes, has_ended=False, are_settled=True))
        return []

    def listen(self, marker: str) -> None:
        try:
            while self._take(self._pipe.recv()):
                self._report_lost_time()
        except (EOFError, OSError):  # The parent has died.
            process_group.kill(os.getpid(), marker)
        except Exception as error:  # Such as a lack of memory for a job, for which the parent would wait for ever.
            exit_child(error)

    def _report_lost_time(self) -> None:
        """Watch until the next message."""
        reported = None
        while (current := self.current) and current[0].timeout_at and not self._pipe.poll(_WATCH_INTERVAL):
            first, steps = current[0], tuple(attempt.history.stopped_step for attempt in current)
            lost = LostTime((first.id, first.fence), first.contact.waited, first.frozen, steps)
            if lost != reported and (reported or lost.waited or lost.frozen or any(steps)):
                self.report(reported := lost)

    def _take(self, message: Start | Stop | Answer | None) -> bool:
        if message is None:
            self.inbox.put([])
        elif isinstance(message, Answer):
            self._answers.pop(message.number).put(message.observed)
        elif isinstance(message, Start):
            # Acknowledge the call before the handler can run. If a child dies without that, the parent gives its job
            # back.
            self.report(Report(has_ended=False))
            of_worker.adopt(message.ledger_ids)
            self.path, self.serves_failures = message.path, message.serves_failures
            self.current = [Attempt(self, job.raw, job.age) for job in message.jobs]
            for attempt, job in zip(self.current, message.jobs, strict=True):
                attempt.timeout_at = job.timeout_at
            join_batch(self.current)
            self.inbox.put(self.current)
        elif attempts := self.current:
            for index in message.lost:
                attempts[index].note_loss()
            for index in message.cancelled:
                attempts[index].note_cancel()
            if message.aborting:
                for attempt in attempts:
                    attempt.ask_to_stop("shutdown")
            self.aborting = message.aborting
        return message is not None

    def _sign_on(self) -> None:
        pass

    def _presence(self) -> None:
        return None
