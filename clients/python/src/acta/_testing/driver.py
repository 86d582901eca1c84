"""Runs a test's jobs in the test's own thread, and moves the test server's clock from one due time to the next."""

import asyncio
import atexit
from collections import deque
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import ExitStack, closing
from contextvars import Context
from datetime import datetime, timedelta
from functools import partial

from .._clients.client import Client
from .._model.errors import ActaError, Suspend, ungroup
from .._model.job import Job
from .._model.wire import FOREVER, Duration, job_path, parse_time, seconds, timestamp
from .._producing.following import has_finished
from .._runtime.clock import monotonic, new_event_loop
from .._runtime.process import PerProcess
from .._worker.batches.collector import Batches, prepare
from .._worker.call import Call
from .._worker.coroutines import Watcher
from .._worker.handlers import Handlers
from .._worker.queue_workers import QueueWorkers
from .._worker.shutdown import Shutdown
from .._worker.uncommitted import enter_test
from .._worker.worker import Worker
from .followed_waits import watching

_MAX_RUNS = 10_000
_MAX_SKIPS = 10_000

# Yields each call, which the caller runs and settles, and returns the next time at which anything is due.
_Runs = Generator[tuple[Handlers, Call], None, datetime | None]
_Robots = list[tuple[Handlers, QueueWorkers]]
_Plan = Callable[[_Robots], _Runs]


class Driver:
    """From `Server.driver`. It runs one call at a time. In an async test, use the methods that end in `_async`.

    Handlers run without isolation, and in an async test on the test's loop. The workers' schedules, limits and
    settings are stored first.

    Time is skipped between runs. So a run ends if it can only wait for an `Event` or a `Queue` that is a variable of
    a waiting task. A handler that goes on beside a pending wait for 60 seconds outside steps, as by polling `done()`,
    fails with `ActaError`.

    The ledger has its own clock. freezegun and time-machine change only what your code sees, so pass them `now` to
    align the two. Under freezegun, an async test needs `real_asyncio=True`.

    This tests the task in `examples/trial`, which sleeps for 14 days and then waits 3 more for a payment:

    ```python
    from datetime import timedelta
    from unittest.mock import patch

    import trial

    @patch("trial.send_mail", return_value=None)
    def test_an_unpaid_trial_ends_with_a_reminder(send_mail, acta_server):
        trial.sign_up("ada@example.com")
        [job] = acta_server.assert_enqueued(trial.run_trial, {"address": "ada@example.com"})
        driver = acta_server.driver(trial.worker)

        driver.skip(timedelta(days=16))
        send_mail.assert_called_once_with("ada@example.com", "Welcome")

        assert driver.finish(job.id).output == "reminded"
        send_mail.assert_called_with("ada@example.com", "Your trial has ended")
    ```
    """

    def __init__(self, client: Client, workers: Sequence[Worker], has_clock: bool, raise_errors: bool) -> None:
        for worker in workers:
            if not isinstance(worker, Worker):
                raise TypeError(f"driver() takes the workers whose jobs it runs, not {worker!r}")
        self._client = client
        self._workers = workers
        self._has_clock = has_clock
        self._raise_errors = raise_errors

    @property
    def now(self) -> datetime:
        """The ledger's time. Skipping does not change `datetime.now()`."""
        return self._move_clock()[0]

    def run_due(self) -> None:
        """Run every job that is due, and those that become due through them."""
        self._drive(self._run_due)

    def skip(self, duration: Duration) -> None:
        """Let `duration` pass, and run each job at the time when it is due.

        That covers sleeps, back-offs, the timeouts of waits, debouncing, rate limits and the ticks of schedules.
        """
        self._drive(partial(self._skip, duration))

    def finish(self, job_id: str) -> Job:
        """Skip time until this job has succeeded, failed or been cancelled, and return it.

        If it cannot finish, the error says what it waits for.
        """
        self._drive(partial(self._finish, job_id))
        return self._client.job(job_id)

    async def run_due_async(self) -> None:
        """Like `run_due`, for an async test."""
        await self._drive_async(self._run_due)

    async def skip_async(self, duration: Duration) -> None:
        """Like `skip`, for an async test."""
        await self._drive_async(partial(self._skip, duration))

    async def finish_async(self, job_id: str) -> Job:
        """Like `finish`, for an async test."""
        await self._drive_async(partial(self._finish, job_id))
        return self._client.job(job_id)

    def _drive(self, plan: _Plan) -> None:
        with closing(self._claims(plan)) as claims:
            for handlers, call in claims:
                if call.is_async and asyncio._get_running_loop():
                    raise ActaError("in an async test, await run_due_async(), skip_async() or finish_async()")
                error = None
                try:
                    _test_context().run(handlers.run, call, _run_on_own_loop, keeps_connections=True)
                except BaseException as raised:
                    error = raised
                self._settle(call, error)

    async def _drive_async(self, plan: _Plan) -> None:
        with closing(self._claims(plan)) as claims:
            for handlers, call in claims:
                work = Watcher(Shutdown()).supervise(call, watching(call, handlers.run_async(call)))
                self._settle(call, await _test_context().run(asyncio.create_task, work))

    def _settle(self, call: Call, error: BaseException | None) -> None:
        results = call.output if error is None and call.output else [error] * len(call.attempts)
        call.conclude(error)
        if unsent := call.take_unsent():
            call.queue_worker.settle(unsent)
        for attempt, result in zip(call.attempts, results, strict=True):
            cause, outcome = ungroup(result) if isinstance(result, BaseException) else None, attempt.outcome or {}
            # Such as Ctrl+C and `pytest.fail`.
            if cause and not isinstance(cause, Exception | Suspend):
                raise cause
            if self._raise_errors and isinstance(cause, Exception) and outcome["outcome"] != "cancelled":
                raise cause
            if self._raise_errors and outcome["outcome"] == "failed" and attempt in unsent:
                raise ActaError(f"{attempt.id} failed: {outcome['message']}")

    def _claims(self, plan: _Plan) -> Generator[tuple[Handlers, Call], None, None]:
        with ExitStack() as stack:
            robots = []
            for worker in self._workers:
                worker._check_run(0)
                # Not through the worker's own client, which may belong to a real ledger.
                queue_workers = stack.enter_context(closing(worker._open(self._client._http, 1, None)))
                # Register before another worker or the clock can fail a job or pass a schedule's tick.
                queue_workers.register(lambda: False)
                robots.append((worker._handlers, queue_workers))
            yield from plan(robots)

    def _run_due(self, robots: _Robots) -> _Runs:
        runs = 0
        while True:
            now, next_tick = self._move_clock() if self._has_clock else (None, None)
            earlier_runs = runs
            for handlers, queue_workers in robots:
                for call in _next_calls(handlers, queue_workers):
                    if (runs := runs + 1) > _MAX_RUNS:
                        raise ActaError(
                            f"jobs are still due after {_MAX_RUNS} runs, such as {call} ({call.name or 'no name'}) "
                            f"in {call.attempts[0].queue}; look for a handler that enqueues or retries without a delay"
                        )
                    yield handlers, call
            if runs == earlier_runs:
                return now and _next_due(robots, now, next_tick)

    def _skip(self, duration: Duration, robots: _Robots) -> _Runs:
        if (span := seconds("duration", duration)) == FOREVER:
            raise ValueError("duration must be finite; to skip until a job ends, use finish()")
        started = monotonic()
        start = self.now

        def end() -> datetime:
            """The end of the skip, moved on by the real time that has passed.

            The server's clock also runs while handlers do. If that time counted toward the skip, a sleep of the same
            length would outlast it.
            """
            return start + timedelta(seconds=span + monotonic() - started)

        while (next_at := (yield from self._run_due(robots))) and next_at < end():
            self._move_clock(next_at)
        self._move_clock(end())
        return (yield from self._run_due(robots))

    def _finish(self, job_id: str, robots: _Robots) -> _Runs:
        for _ in range(_MAX_SKIPS):
            next_at = yield from self._run_due(robots)
            if has_finished(self._client.job(job_id)):
                return next_at
            if self._has_clock and not next_at:
                raise self._unfinished(job_id, "and these workers have nothing that is due at any time")
            self._move_clock(next_at)
        raise self._unfinished(job_id, f"after {_MAX_SKIPS} skips")

    def _unfinished(self, job_id: str, when: str) -> ActaError:
        explanation = self._client._http.request("GET", f"{job_path(job_id)}/explanation")
        causes = [cause["message"] for cause in explanation.get("causes", [])] or [explanation["advice"]]
        return ActaError(f"{job_id} has not finished {when}; it is {explanation['state']}: {'; '.join(causes)}")

    def _move_clock(self, to: datetime | None = None) -> tuple[datetime, datetime | None]:
        """Move the clock and have the server do what is due. Returns its time, and that of a schedule's next tick."""
        if not self._has_clock:
            raise ActaError("this server cannot skip time, which needs a new SQLite ledger; leave out database_url")
        reply = self._client._http.request("POST", "/test/clock", {"to": timestamp("to", to)} if to else {})
        return parse_time(reply["now"]), parse_time(reply["nextTickAt"]) if reply.get("nextTickAt") else None


def _test_context() -> Context:
    context = Context()
    context.run(enter_test)
    return context


def _next_calls(handlers: Handlers, queue_workers: QueueWorkers) -> Generator[Call, None, None]:
    """The calls that one claim leads to. A batch takes the jobs that are due, without waiting for more."""
    batches, has_yielded = Batches(handlers, queue_workers), False
    while not has_yielded and (calls := deque(batches.group(queue_workers.claim(1, 0, lambda: False, "reasons")))):
        while calls:
            if (call := calls.popleft()).handler.size:
                batches.fill(call, 0, lambda: False, calls.extend)
                queue_workers.settle(prepare(call), 0)
            if call.attempts:
                has_yielded = True
                yield call


def _next_due(robots: _Robots, now: datetime, next_tick: datetime | None) -> datetime | None:
    verdicts = [queue_worker.take_verdict() for _, queue_workers in robots for queue_worker in queue_workers.queues]
    times = [next_tick, *(verdict.next_at for verdict in verdicts)]
    return min((time for time in times if time and time > now), default=None)


def _open_loop() -> asyncio.AbstractEventLoop:
    def close() -> None:
        if tasks := asyncio.all_tasks(loop):
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.wait(tasks, timeout=1))
        loop.close()

    loop = new_event_loop()
    atexit.register(close)
    return loop


# As in a worker, all handlers have one loop, so that they can share connections from test to test.
_loop = PerProcess(_open_loop)


def _run_on_own_loop(call: Call, work: Awaitable[None]) -> None:
    if error := _loop.get().run_until_complete(Watcher(Shutdown()).supervise(call, watching(call, work))):
        raise error
