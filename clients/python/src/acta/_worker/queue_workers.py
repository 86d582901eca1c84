"""A worker's state for each of its queues, and the claims that choose among them."""

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

from .._hooks.tracing import Untraced
from .._model.errors import ActaError, ApiError, Unavailable
from .._model.request import Operation
from .._model.wire import FOREVER, bare_names, fields
from .._producing.producer import BaseQueue
from .._runtime.logger import logger
from .attempt import Attempt
from .claims import Claim, Explain, Verdict, poll
from .handlers import Handlers
from .order import Order
from .queue_worker import RECOVERY_TIMEOUT, QueueWorker, queue_worker_of
from .served import FAILURE_SUFFIX
from .shutdown import join_until
from .siblings import Life

Stopped = Callable[[], bool]


class Declared(Protocol):
    """A schedule, a limit or a queue's settings. A later one with the same `key` takes its place."""

    key: str
    title: str

    def store(self) -> Operation[Any]: ...


class QueueWorkers:
    def __init__(
        self,
        weights: Mapping[BaseQueue, int | None],
        handlers: Handlers,
        declared: Mapping[str, Declared],
        create: Callable[..., QueueWorker],
    ) -> None:
        self._declared = declared
        self._stored: set[Declared] = set()
        self.queues: dict[QueueWorker, BaseQueue] = {}
        names, self._failure_names = handlers.names(), handlers.names(on_failure=True)
        create = partial(create, life=Life(next(iter(weights))._http))
        for queue in weights if names != [] else ():
            self.queues[create(queue._path, names=names, forbids_retry=handlers.forbids_retry)] = queue
        own = {queue_worker: weights[queue] for queue_worker, queue in self.queues.items()}
        self._unregistered = list(weights) if self._failure_names != [] else []
        for queue in self._unregistered:
            failures = BaseQueue(queue._http, queue.name + FAILURE_SUFFIX, queue._staging, queue._middleware)
            self.queues[create(failures._path, names=self._failure_names, serves_failures=True)] = failures
        self._order = Order(own, [queue_worker for queue_worker in self.queues if queue_worker.serves_failures])
        # Any of them can make a request of the robot as a whole.
        self._first = next(iter(self.queues))
        self.owner, self.robot = self._first.owner, self._first.robot
        self._unanswered: dict[Claim, list[QueueWorker]] = {}
        self._is_polling = False

    @property
    def stuck_handlers(self) -> int:
        return sum(queue_worker.stuck_handlers for queue_worker in self.queues)

    @property
    def hold_jobs(self) -> bool:
        return any(queue_worker.holds_jobs for queue_worker in self.queues)

    def abort(self) -> None:
        for queue_worker in self.queues:
            queue_worker.abort()

    def leave_handlers(self) -> None:
        """Ask every handler to stop, and have its job given back without waiting for that."""
        self.abort()
        for queue_worker in self.queues:
            queue_worker.leaves_handlers = True

    def close(self, deadline: float = FOREVER) -> None:
        """Close the queue workers in parallel, on other threads, because each may have to wait for a silent server."""
        if self.owner.forked:
            return
        self._first.life.leaves_jobs |= bool(self._unanswered)
        if not (_run_until(deadline, [each.close for each in self.queues]) and _run_until(deadline, [self._recover])):
            logger.warning("the server does not answer; any unsettled items will run again when their leases expire")

    def _recover(self) -> None:
        """Only a repeat tells which jobs a claim has taken. A closed queue worker releases them."""
        with suppress(ActaError, RuntimeError):
            for claim, order in self._unanswered.copy().items():
                self._claim_first(order, claim, {}, timeout=RECOVERY_TIMEOUT)

    def register(self, retry_while: Callable[[], bool]) -> None:
        """Tell the ledger what the worker has declared. It makes no request once that is done."""
        while self._unregistered:  # The ledger then keeps final failures for the on-failure handlers.
            http, path, body = self._first.http, self._unregistered[-1]._path, fields({"names": self._failure_names})
            http.request("POST", f"{path}/on-failure", body, headers=bare_names(path), retry_while=retry_while)
            self._unregistered.pop()
        for declared in list(self._declared.values()):
            if declared not in self._stored:
                self._store(declared, retry_while)

    def _store(self, declared: Declared, retry_while: Callable[[], bool]) -> None:
        try:
            self._first.http.run(declared.store(), retry_while)
        except ApiError as error:
            error.args = (f"{declared.title} could not be stored: {error}",)
            raise
        self._stored.add(declared)

    def claim(self, count: int, wait: float, stopped: Stopped, explain: Explain | None = None) -> list[Attempt]:
        """Like `QueueWorker.claim`, from the first queue that has jobs."""
        first = self._first
        # Set before `stopped` is asked, so that a stop either prevents the poll or finds it.
        self._is_polling = wait > 0
        try:
            return poll(self._claim, count, wait, first.http.retry_for, lambda: first.is_closed or stopped(), explain)
        finally:
            self._is_polling = False

    def end_poll(self) -> None:
        """At a stop, have the server answer a long poll now. Hanging up instead could lose the jobs of that answer."""
        if self._is_polling:
            with suppress(RuntimeError):  # The process may have no room for a thread.
                threading.Thread(target=self._announce_stop, name="acta-stopping", daemon=True).start()

    def _announce_stop(self) -> None:
        try:
            with Untraced():
                self._first.http.request("POST", "/workers/stopping", {}, headers=self._first.life.headers)
        except (ActaError, RuntimeError) as error:  # The poll then ends by itself.
            logger.debug("could not end the long poll: %s", error)

    def claim_more(self, queue_worker: QueueWorker, name: str, count: int, stopped: Stopped) -> list[Attempt]:
        """Claim more jobs for a batch. This waits out an outage, but does not wait for jobs to arrive."""
        if queue_worker in self._allowed():
            with suppress(Unavailable):
                return self._count(queue_worker.claim_once(Claim(count, lambda: not stopped(), [name])))
        return []

    def settle(self, attempts: list[Attempt], claim: int) -> list[Attempt]:
        """Send outcomes to their queues. If one of those is first in the order, claim from it in the same write."""
        waves: dict[QueueWorker, list[Attempt]] = {}
        for attempt in attempts:
            waves.setdefault(queue_worker_of(attempt), []).append(attempt)
        first = self._allowed()[0]
        for queue_worker, wave in waves.items():
            if queue_worker is not first:
                queue_worker.settle(wave)
        return self._count(first.settle(waves[first], claim)) if first in waves else []

    def _allowed(self) -> list[QueueWorker]:
        """A job that keeps losing its lease may be what crashes the worker, so other queues' jobs stay away from it."""
        if len(self.queues) == 1:
            return [self._first]
        # A backlog that this worker cannot run must not keep it from its other queues.
        order = sorted(self._order.current(), key=lambda queue_worker: queue_worker.fruitless_at)
        return [queue_worker for queue_worker in order if queue_worker.holds_suspect] or order

    def _count(self, attempts: list[Attempt], empty: list[QueueWorker] | None = None) -> list[Attempt]:
        if not attempts or len(self.queues) == 1:
            return attempts
        queue_worker = queue_worker_of(attempts[0])
        if queue_worker not in self._allowed():  # A suspect of another queue has arrived during this claim.
            queue_worker.release(attempts)
            return []
        for each in self.queues:
            each.fruitless_at = 0.0
        self._order.note_starts(queue_worker, len(attempts), empty or [])
        return attempts

    def _claim(self, claim: Claim, wait: float) -> list[Attempt]:
        self.register(claim.retry_while)
        if len(order := self._allowed()) == 1:
            return self._count(order[0].poll_once(claim, wait))
        if attempts := self._claim_first(order, claim, self._first.warnings.fields(claim, wait)):
            return self._count(attempts, order[: order.index(queue_worker_of(attempts[0]))])
        self._order.note_empty(order)
        return []

    def _claim_first(
        self, order: list[QueueWorker], claim: Claim, poll_fields: dict[str, Any], **options: Any
    ) -> list[Attempt]:
        by_name = {self.queues[queue_worker].name: queue_worker for queue_worker in order}
        entries = [
            fields({"queue": name, "names": queue_worker.names_for(claim), "count": claim.count})
            for name, queue_worker in by_name.items()
        ]
        body = {"queues": entries, **self._first.lease, **poll_fields}
        claim.headers |= bare_names(*(queue_worker.path for queue_worker in order))
        self._unanswered[claim] = order
        try:
            response = self._first.post_claim("/claim", body, claim, **options)
        except ApiError as error:
            if error.status < 500:
                self._unanswered.pop(claim, None)
            raise
        reply = response.json() if response.status_code != 204 else {}
        attempts = by_name[reply["queue"]].accept(claim, reply, response) if reply else []
        self._unanswered.pop(claim, None)
        self._first.warnings.note(reply)
        for verdict in reply.get("verdicts", []):
            by_name[verdict["queue"]].note_verdict(claim, Verdict.parse(verdict))
        return attempts


def _run_until(deadline: float, tasks: list[Callable[[], None]]) -> bool:
    """Return whether all have ended in time."""
    threads = [threading.Thread(target=task, name="acta-sign-off", daemon=True) for task in tasks]
    for thread in threads:
        thread.start()
    return join_until(deadline, threads)
