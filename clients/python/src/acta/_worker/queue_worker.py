"""One robot's claims on one queue: claiming, heartbeats and settling."""

import atexit
import os
import socket
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache
from typing import Any, TypeVar, cast

from .._hooks.middleware import Chain
from .._hooks.tracing import Untraced
from .._model.errors import ActaError, ApiError
from .._model.remainder import suggest
from .._model.request import LONG_PATIENCE, Operation, Request, Response
from .._model.wire import FOREVER, Duration, bare_names, fields, parse_time
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._runtime.process import Owner
from .._transport.attempts import REFUSED_BODY
from .._transport.http import Http
from .._version import __version__
from .ahead import CLAIMS_AHEAD, Ahead
from .attempt import Attempt
from .claims import LONG_POLL, Claim, Explain, Verdict, Warnings, poll
from .facts import Observed, Origin
from .outcome import REFUSED_CODE, RELEASE, Outcome, failure, give_back, substitutes
from .shutdown import Shutdown, was_signalled
from .siblings import Life
from .stalls import stalls
from .undecryptable import decrypt_claimed

T = TypeVar("T")

# The most items that one settle or heartbeat may have.
MAX_PER_REQUEST = 10_000
# Heartbeats also fetch cancel requests, so they are frequent even under a long lease.
_MAX_HEARTBEAT_INTERVAL = 5.0
# The version of the API that a worker needs. An older server refuses it, before the worker has a job.
_PROTOCOL = "4"
# How long the first try of a claim or a settle waits for an answer. The next may reach another server.
_FIRST_TRY = 4.0
_HEARTBEAT_TIMEOUT = 10.0
# A regular heartbeat is given up sooner, until so many have timed out that the server seems slow rather than frozen.
_SHORT_HEARTBEAT, _SHORT_HEARTBEATS = 2.0, 4
RECOVERY_TIMEOUT = 5.0
_MAX_REQUEST_THREADS = 64
# A busy robot has no empty claim that shows the end of a suspension. So a suspension that was not seen for this long
# counts as new.
_SUSPENSION_MEMORY = 60.0
# How long after its deadline a handler may still report its timeout itself, with the place where it was.
_TIMEOUT_NOTICE = 0.25
_WARNING_INTERVAL = 60.0
_LEFT_OPEN = failure("the robot stopped without settling the item")


class QueueWorker:
    def __init__(
        self,
        http: Http,
        path: str,
        robot: str | None = None,
        lease: Duration | None = None,
        names: list[str] | None = None,
        concurrency: int = 1,
        shutdown: Shutdown | None = None,
        middleware: Chain | None = None,
        serves_failures: bool = False,
        is_loop: bool = False,
        obstacle: Callable[[Attempt], str | None] | None = None,
        forbids_retry: Callable[[Attempt], bool] | None = None,
        grace: float = FOREVER,
        life: Life | None = None,
    ) -> None:
        host, pid = socket.gethostname(), os.getpid()
        self.owner = Owner()
        self.shutdown = shutdown
        self.grace = grace
        self.middleware = middleware or Chain()
        self.serves_failures = serves_failures
        self.is_loop = is_loop
        self.is_of_worker = shutdown is not None and not is_loop
        self.aborting = False
        # Set at a shutdown under `grace="none"`.
        self.leaves_handlers = False
        # Set by a pool that has prefetch or batches.
        self.ahead: Ahead | None = None
        # The handlers that the worker has abandoned, and that have not returned.
        self.stuck_handlers = 0
        self._may_be_listed_as_stuck = False
        self._verdict = Verdict()
        # The suspensions in the latest verdict, and when that verdict came.
        self._suspensions: tuple[str, ...] = ()
        self._verdict_at = 0.0
        self.warnings = Warnings()
        # When a claim last took only items that this robot cannot run and that had been passed over before.
        self.fruitless_at = 0.0
        self._obstacle = obstacle
        self._forbids_retry = forbids_retry
        self._next_obstacle_warning = 0.0
        self._warned_of_other_queues = False
        self.http = http
        self.life = life or Life(http)
        self.path = path
        self.robot = robot or f"{host}~{pid}"
        self.lease = fields({"lease": lease})
        self.names = names
        self._worker = {
            "host": host,
            "pid": pid,
            "version": f"python-{__version__}",
            "concurrency": concurrency,
            "names": names,
        }
        # Makes the requests of async handlers. Its threads start on demand.
        self.executor = ThreadPoolExecutor(min(concurrency + 3, _MAX_REQUEST_THREADS), "acta-request")
        self.is_closed = False
        self._changed = threading.Condition()
        self._attempts: set[Attempt] = set()
        self._suspects: set[Attempt] = set()
        # The attempts whose timeouts the heartbeats must report.
        self._timed: set[Attempt] = set()
        self._unanswered: set[Claim] = set()
        self._next_heartbeat = 0.0
        # What `ahead` awaits of the next heartbeat.
        self._rechecks: list[object] = []
        self._reporter: threading.Thread | None = None
        stalls.get().begin()
        self._sign_on()

    @property
    def holds_jobs(self) -> bool:
        return bool(self._attempts)

    @property
    def holds_suspect(self) -> bool:
        return any(attempt.must_run_alone() for attempt in self._suspects.copy())

    def get(self, path: str, params: dict[str, Any] | None = None) -> Any:
        return self.http.request("GET", path, params=params, retry_while=self._is_open)

    def run(self, operation: Operation[T], attempt: Attempt, outlasts_timeout: bool = False) -> T:
        """Retry until the queue worker closes, or the item is lost: a server that refuses a file may just hang up.

        With `outlasts_timeout`, an item that was lost to its timeout gets the retries of an application's call.
        """
        retry_end = cache(lambda: monotonic() + self.http.retry_for)

        def is_wanted() -> bool:
            return not attempt.is_gone or (outlasts_timeout and attempt.time_left() == 0 and monotonic() < retry_end())

        return self.http.run(operation, lambda: not self.is_closed and is_wanted())

    def post(
        self,
        path: str,
        body: dict[str, Any],
        headers: dict[str, str] | None = None,
        timeout: float = LONG_PATIENCE,
        retry_while: Callable[[], bool] | None = None,
    ) -> Response:
        """By default, retry until the queue worker closes: an outage must not fail an item or discard its result."""
        if path.startswith("/jobs/"):
            headers = {"Acta-Queue": self.path.removeprefix("/queues/"), **(headers or {})}
        request = Request("POST", path, {"robot": self.robot, **body}, None, headers or {}, timeout)
        return self.http.perform(request, retry_while or self._is_open)

    def claim(self, count: int, wait: float, stopped: Callable[[], bool], explain: Explain) -> list[Attempt]:
        """Claim up to `count` items. Returns none after `wait` seconds, or once `stopped`."""
        return poll(self.poll_once, count, wait, self.http.retry_for, lambda: self.is_closed or stopped(), explain)

    def poll_once(self, claim: Claim, wait: float) -> list[Attempt]:
        """Send one long poll."""
        claim.headers |= bare_names(self.path)
        body = {**self._fields_of(claim), **self.warnings.fields(claim, wait)}
        reply, attempts = self._send_claim("claim", body, claim)
        verdicts = [Verdict.parse(verdict) for verdict in reply.get("verdicts", [])]
        for verdict in verdicts:
            self.note_verdict(claim, verdict)
        # A verdict on one queue costs little, so the worker keeps asking until it has warned of a suspension.
        if all(verdict.suspensions for verdict in verdicts):
            self.warnings.note(reply)
        return attempts

    def claim_once(self, claim: Claim, **options: Any) -> list[Attempt]:
        """Without a wait or a verdict."""
        return self._send_claim("claim", self._fields_of(claim), claim, **options)[1]

    def names_for(self, claim: Claim) -> list[str] | None:
        """The job names to claim. An empty list takes no job, but still gets a verdict."""
        return [] if self.path in claim.given_up else claim.names or self.names

    def note_verdict(self, claim: Claim, verdict: Verdict) -> None:
        if self.path in claim.given_up:
            self._verdict = Verdict("undecryptable", states=verdict.states)
            return
        known = self._suspensions if monotonic() - self._verdict_at < _SUSPENSION_MEMORY else ()
        self._verdict, self._suspensions, self._verdict_at = verdict, verdict.suspensions, monotonic()
        queue = self.path.removeprefix("/queues/")
        for suspension in verdict.suspensions:
            if suspension not in known:
                logger.warning("%s holds jobs back: %s", queue, suspension)
        # A missing queue alone is no cause for a warning: robots often start before the first enqueue.
        if verdict.other_queues and not self._warned_of_other_queues:
            self._warned_of_other_queues = True
            logger.warning("%s does not exist; %s", queue, suggest(verdict.other_queues))

    def take_verdict(self) -> Verdict:
        """Return the latest verdict and forget it, so that it cannot stand for a later claim that got none."""
        verdict, self._verdict = self._verdict, Verdict()
        return verdict

    def post_claim(self, path: str, body: dict[str, Any], claim: Claim, **options: Any) -> Response:
        if path.endswith("/claim"):
            body = {**body, "protocol": _PROTOCOL}
        if not self.is_closed:
            self.life.prepare_claim(claim.retry_while)
        options.setdefault("timeout", _FIRST_TRY + (LONG_POLL if "wait" in body else 0))
        headers = claim.headers | self.life.headers
        with Untraced():
            return self.post(path, body, headers=headers, retry_while=claim.should_retry, **options)

    def accept(self, claim: Claim, reply: dict[str, Any], response: Response) -> list[Attempt]:
        """Take charge of the items in a claim's reply, and return those that this robot can run."""
        attempts = [
            Attempt(self, raw, claim.age(parse_time(raw["claimedAt"]), response)) for raw in reply.get("items", [])
        ]
        attempts = self._track(claim, attempts)
        if attempts and self.ahead and claim.first_sent <= self.ahead.rechecked_at:
            self.recheck()  # The last one has missed these items, which may have been on their way.
        for attempt in attempts:
            self._screen(attempt)
        runnable = [attempt for attempt in attempts if not attempt.outcome]
        passed_over = [attempt for attempt in attempts if attempt.outcome]
        if passed_over:
            claim.passed_over += [(self.path, attempt.id) for attempt in passed_over]
            if not runnable and all(map(_was_passed_over, passed_over)):
                self.fruitless_at = monotonic()
            self.settle(passed_over)
        return runnable

    def release(self, attempts: list[Attempt]) -> None:
        for attempt in attempts:
            attempt.end_with(RELEASE)
        self.settle(attempts)

    def settle(self, attempts: list[Attempt], claim: int = 0, **options: Any) -> list[Attempt]:
        """Send the items' outcomes, and claim up to `claim` more in the same write."""
        if self.ahead:
            self.ahead.expect_settle(attempts)
        try:
            return self._settle(attempts, claim, **options)
        except ApiError as error:
            if error.status not in REFUSED_BODY:
                raise
            # One invalid outcome, such as an oversized output, makes the server refuse the whole wave.
            if len(attempts) > 1:
                return self.settle(attempts[::2], **options) + self.settle(attempts[1::2], **options)
            self._settle_refused(attempts[0], error, **options)
            return []
        finally:
            if self.ahead:
                self.ahead.end(attempts)

    def _settle_refused(self, attempt: Attempt, refusal: ApiError, **options: Any) -> None:
        for outcome in substitutes(_outcome_of(attempt), refusal, attempt.now()):
            try:
                self._settle([attempt], 0, outcome, **options)
            except ApiError as error:
                if error.status not in REFUSED_BODY:
                    raise
                continue
            if outcome.get("code") == REFUSED_CODE:
                logger.warning("%s failed: the server refused its outcome: %s", attempt.id, refusal)
            return
        raise refusal

    def renew(self, attempts: list[Attempt], **options: Any) -> None:
        """Send one heartbeat, and mark the items that were lost, cancelled or held back."""
        leases = [{"id": attempt.id, "fence": attempt.fence} for attempt in attempts]
        body = {"items": leases, "worker": self._presence(), **self.lease}
        sent, stuck = monotonic(), self.stuck_handlers
        self._may_be_listed_as_stuck |= stuck > 0
        headers = self.life.headers | ({"Acta-Stuck-Handlers": str(stuck)} if self._may_be_listed_as_stuck else {})
        if self.ahead and _has_unstarted(attempts):
            headers |= CLAIMS_AHEAD
        options.setdefault("timeout", _HEARTBEAT_TIMEOUT)
        with Untraced():
            response = self.post(f"{self.path}/heartbeat", body, headers=headers, **options)
        self.life.note_answer(response)
        if "Acta-Stuck-Handlers" in headers:
            self._may_be_listed_as_stuck = stuck > 0
        results = list(zip(attempts, response.json()["results"], strict=True))
        for attempt, result in results:
            if "fault" not in result:
                attempt.note_renewal(sent)
                if result["cancelRequested"]:
                    attempt.note_cancel()
            elif attempt.outcome is None:  # Otherwise its own settle may have overtaken this heartbeat.
                self.lose(attempt, result["detail"])
        if self.ahead:
            self.ahead.hold_back([attempt for attempt, result in results if result.get("heldBack")])

    def recheck(self) -> None:
        """If any item has not started, send a heartbeat at once, and have `ahead` wait for it."""
        with self._changed:
            if self.ahead and _has_unstarted(self._attempts):
                self._rechecks.append(request := object())
                self.ahead.expect(request)
                self._next_heartbeat = 0.0
                self._changed.notify()

    def lose(self, attempt: Attempt, detail: str) -> None:
        if not attempt.is_gone:
            logger.warning("lost %s, so its outcome will not be recorded: %s", attempt.id, detail)
        attempt.note_loss()
        self.forget([attempt])

    def drop_often_interrupted(self, blocked: list[Attempt]) -> bool:
        """Let the leases expire of those jobs whose plan asks for that. Returns whether there were any."""
        dropped = [each for each in blocked if "oftenInterrupted" in each.plan and each.drop()]
        for attempt in dropped:
            logger.warning("%s keeps meeting a blocked event loop, so it is left to lose its lease", attempt.id)
        self.forget(dropped)
        return bool(dropped)

    def observe(self, attempt: Attempt, origin: Origin | None) -> Observed:
        after_signal = was_signalled()
        if not after_signal and origin == "signal" and self.shutdown:
            after_signal = self.shutdown.follows_child()
        return Observed(after_signal, attempt.has_lease_lapsed, attempt.frozen)

    def abort(self) -> None:
        """Ask every handler to stop."""
        with self._changed:
            for attempt in self._attempts:
                attempt.ask_to_stop("shutdown")
            self.aborting = True

    def leave_timeout(self, attempt: Attempt) -> None:
        """Do not report this attempt's timeout. The caller concludes it."""
        with self._changed:
            self._timed.discard(attempt)

    def forget(self, attempts: list[Attempt]) -> None:
        """Stop renewing their leases."""
        with self._changed:
            self._attempts.difference_update(attempts)
            self._suspects.difference_update(attempts)
            self._timed.difference_update(attempts)

    def close(self) -> None:
        """Stop the heartbeats, and try once to send what is pending and to give back the unfinished items."""
        if self.is_closed or self.owner.forked:
            return
        atexit.unregister(self.close)
        with self._changed:
            if self.is_closed:
                return
            # Choose the outcomes first: closing cancels the remaining steps, whose items must not be released at once.
            attempts = list(self._attempts)
            for attempt in attempts:
                self._take_at_close(attempt)
            self.is_closed = True
            self._changed.notify()
        stalls.get().end()
        self.executor.shutdown(wait=False, cancel_futures=True)
        try:
            if attempts:
                self.settle(attempts)
            for claim in self._unanswered.copy():
                # The server keeps a keyed claim's items after a disconnect. Only a repeat tells which they are.
                self.claim_once(claim, timeout=RECOVERY_TIMEOUT)
            self._thread.join()
            if self._reporter:
                self._reporter.join()
            self.renew([])
        except (ActaError, RuntimeError) as error:  # A closed client raises RuntimeError.
            logger.debug("could not sign off: %s", error)
        self.life.leave(leaves_jobs=bool(self._attempts or self._unanswered))
        if self._attempts:
            logger.warning("%d unsettled items will run again when their leases expire", len(self._attempts))

    def _is_open(self) -> bool:
        return not self.is_closed

    def _take_at_close(self, attempt: Attempt) -> None:
        if self.is_of_worker:
            attempt.ask_to_stop("shutdown")
        attempt.take(None if self.is_of_worker or attempt.stop == "timeout" else _LEFT_OPEN)

    def _screen(self, attempt: Attempt) -> None:
        """Give an outcome to an item that this robot cannot run, or else apply its task's ban on retries."""
        decrypt_claimed(attempt)
        if not attempt.outcome and self._obstacle and (obstacle := self._obstacle(attempt)):
            attempt.end_with(give_back("not-started", obstacle))
            if monotonic() >= self._next_obstacle_warning:
                self._next_obstacle_warning = monotonic() + _WARNING_INTERVAL
                logger.warning("%s is left for another worker: %s", attempt.id, obstacle)
        if not attempt.outcome and self._forbids_retry:
            attempt.restrict(self._forbids_retry)

    def _sign_on(self) -> None:
        self.life.join()
        self._thread = threading.Thread(target=self._send_heartbeats, name="acta-heartbeat", daemon=True)
        self._thread.start()
        atexit.register(self.close)

    def _presence(self) -> dict[str, Any] | None:
        return {**self._worker, "stopped": self.is_closed}

    def _fields_of(self, claim: Claim) -> dict[str, Any]:
        return {"count": claim.count, "names": self.names_for(claim), **self.lease}

    def _settle(
        self, attempts: list[Attempt], count: int, substitute: Outcome | None = None, **options: Any
    ) -> list[Attempt]:
        claim = Claim(count, self._is_open) if count else None
        outcomes = [(attempt, substitute or _outcome_of(attempt)) for attempt in attempts]
        settlements = [{"id": attempt.id, "fence": attempt.fence, **outcome} for attempt, outcome in outcomes]
        body = {"settlements": settlements, "claim": claim and self._fields_of(claim)}
        headers = CLAIMS_AHEAD if self.ahead else {}
        if claim:
            claim.headers |= headers
            reply, claimed = self._send_claim("settle", body, claim)
        else:
            options.setdefault("timeout", _FIRST_TRY)
            with Untraced():
                reply, claimed = self.post(f"{self.path}/settle", body, headers=headers, **options).json(), []
        for (attempt, outcome), result in zip(outcomes, reply["results"], strict=True):
            attempt.hand_over()
            attempt.failure_log.settled(outcome, result)
            if "fault" in result:
                self.lose(attempt, result["detail"])
        self.forget(attempts)
        if self.ahead and any(result.get("holdsBack") for result in reply["results"]):
            self.ahead.recheck()
        return claimed

    def _send_claim(self, route: str, body: dict[str, Any], claim: Claim, **options: Any) -> tuple[Any, list[Attempt]]:
        """Send a request that claims, and return its reply and its items. `close` repeats one that has no answer."""
        self._unanswered.add(claim)
        try:
            response = self.post_claim(f"{self.path}/{route}", body, claim, **options)
        except ApiError as error:
            if error.status < 500:
                self._unanswered.discard(claim)
            raise
        reply = response.json() if response.status_code != 204 else {}
        return reply, self.accept(claim, reply, response)

    def _track(self, claim: Claim, attempts: list[Attempt]) -> list[Attempt]:
        """Keep the items' leases alive, or release the items if the queue worker has closed."""
        timed = [attempt for attempt in attempts if attempt.timeout_at]
        due = _heartbeat_due(attempts, timed)
        with self._changed:
            self._attempts.update(attempts)
            self._suspects.update(attempt for attempt in attempts if "alone" in attempt.plan)
            self._timed.update(timed)
            self._unanswered.discard(claim)
            if due < self._next_heartbeat:
                self._next_heartbeat = due
                self._changed.notify()
            if not (self.is_closed and attempts):
                return attempts
        return self._settle(attempts, 0)

    def _send_heartbeats(self) -> None:
        warned, silences = False, 0
        while True:
            with self._changed:
                while not self.is_closed and (remaining := self._next_heartbeat - monotonic()) > 0:
                    self._changed.wait(remaining)
                if self.is_closed:
                    return
                late = self._take_timeouts()
                attempts = list(self._attempts)
                rechecks, self._rechecks = self._rechecks, []
                self._next_heartbeat = _heartbeat_due(attempts, self._timed)
            sent, timeout = monotonic(), _SHORT_HEARTBEAT if silences < _SHORT_HEARTBEATS else _HEARTBEAT_TIMEOUT
            try:
                self._report_timeouts(late, attempts)
                for start in range(0, len(attempts) or 1, MAX_PER_REQUEST):
                    self.renew(attempts[start : start + MAX_PER_REQUEST], timeout=timeout, retry_while=lambda: False)
                warned, silences = False, silences if monotonic() - sent >= _SHORT_HEARTBEAT else 0
            except Exception as error:  # The thread must survive, or every lease would expire.
                self.life.note_failure()
                if was_silent := monotonic() - sent >= timeout:
                    silences, self._next_heartbeat = silences + 1, 0.0
                if attempts and not warned and not (was_silent and silences == 1):
                    logger.warning("a heartbeat failed: %s", error)
                    warned = True
                if self.ahead and rechecks:  # Without an answer, leave the decision to a new claim.
                    self.ahead.hold_back(attempts)
            if self.ahead:
                self.ahead.end(rechecks)
            del attempts, late

    def _take_timeouts(self) -> list[Attempt]:
        """Take the items that have just run out of time from their handlers, which may hang, and return them."""
        now = monotonic()
        late = [attempt for attempt in self._timed if now >= _timeout_due(attempt)]
        for attempt in late:
            attempt.ask_to_stop("timeout")
        self.drop_often_interrupted([attempt for attempt in late if attempt.blocked and "once" not in attempt.plan])
        return [attempt for attempt in late if attempt.take()]

    def _report_timeouts(self, late: list[Attempt], attempts: list[Attempt]) -> None:
        """Report on another thread, so that a slow settle cannot delay the heartbeats. Each heartbeat retries."""
        is_reporting = self._reporter is not None and self._reporter.is_alive()
        if (late or not is_reporting) and (unreported := [attempt for attempt in attempts if attempt.is_taken]):
            reporter = threading.Thread(target=self._try_settle, args=[unreported], name="acta-timeouts", daemon=True)
            with suppress(RuntimeError):  # The process may have no room for a thread.
                reporter.start()
                self._reporter = reporter

    def _try_settle(self, attempts: list[Attempt]) -> None:
        with suppress(ActaError, RuntimeError):  # A closed client raises RuntimeError.
            self.settle(attempts[:MAX_PER_REQUEST], timeout=RECOVERY_TIMEOUT, retry_while=lambda: False)


def queue_worker_of(attempt: Attempt) -> QueueWorker:
    return cast(QueueWorker, attempt.holder)


def _outcome_of(attempt: Attempt) -> Outcome:
    return attempt.outcome or RELEASE


def _has_unstarted(attempts: Iterable[Attempt]) -> bool:
    return any(attempt.stage == "claimed" for attempt in attempts)


def _was_passed_over(attempt: Attempt) -> bool:
    return attempt.times_given_back("missing-key") + attempt.times_given_back("not-started") > 0


def _timeout_due(attempt: Attempt) -> float:
    return FOREVER if attempt.outcome else attempt.deadline + _TIMEOUT_NOTICE


def _heartbeat_due(attempts: list[Attempt], timed: Iterable[Attempt]) -> float:
    renewal = monotonic() + min([_MAX_HEARTBEAT_INTERVAL, *(attempt.lease / 3 for attempt in attempts)])
    return min([renewal, *map(_timeout_due, timed)])
