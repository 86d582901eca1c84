"""A worker that runs decorated handlers on threads and an event loop, or in child processes."""

import asyncio
import copy
import ssl
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack
from functools import partial
from typing import Any, Generic, Literal, ParamSpec, TypeVar, cast, overload

from typing_extensions import Self, Unpack

from .._hooks.middleware import Middleware
from .._items.options import ItemOptions, NewItem, allows_no_retry
from .._model.wire import FOREVER, NAME_RULE, Duration, is_name, seconds
from .._producing.producer import BaseQueue
from .._producing.schedule import Declaration, ScheduleOptions
from .._producing.settings import LimitDeclaration, LimitOptions, QueueSettings, SettingsDeclaration
from .._runtime.logger import logger
from .._runtime.loops import loops
from .._runtime.process import PerProcess
from .._runtime.threads import start_daemon
from .._transport.http import Http
from . import django_hooks
from .batches.collector import Batches
from .call import Registration
from .exiting import keep_handler_threads_apart
from .handlers import BatchHandler, Handler, Handlers
from .health import Health, Probe, parse_address
from .in_process import InProcess
from .intake import Intake
from .isolation.child import SetUp, refuse_while_loading
from .isolation.isolated import Isolated, Isolation
from .pool import Pool, Runner
from .queue_worker import QueueWorker
from .queue_workers import Declared, QueueWorkers
from .served import Queues, Served
from .shutdown import Shutdown
from .signals import SignalWatch
from .task import Task

H = TypeVar("H", bound=Handler)
B = TypeVar("B", bound=BatchHandler)
P = ParamSpec("P")
R = TypeVar("R")
W = TypeVar("W", bound="Worker")

_MAX_CLAIMED = 10_000
_MAX_BATCH = 1_000
_USUAL_GRACE = 25


class Worker:
    """Runs up to `concurrency` handlers at once, and claims `prefetch` more items ahead of them.

    `queue` may be a list of queues, which are served in strict order, or a dict of queues and their weights from
    1 to 1,000. They share the handlers and the concurrency. `middleware` runs inside the client's.

    With `isolation`, each handler runs in a child process, so that one that hangs or crashes harms no other job.
    With `health="HOST:PORT"`, it answers HTTP health probes there while it runs.

    One request settles all finished jobs and claims their replacements, so `prefetch` is for very short jobs. `grace`
    is the time that running jobs get after `stop`. `lease` and `robot` are as in `Queue.items`. An IPv6 address for
    `health` is written like `"[::]:8080"`.

    `grace="none"` is for development, as under `uvicorn --reload`. A stopping worker then gives its jobs back at once
    and kills its child processes. Without `isolation`, a handler may go on beside its job's next run until the process
    exits, even if the job is not retryable. A job uses no attempt for its first 20 shutdowns.
    """

    def __init__(
        self,
        queue: Queues,
        *,
        concurrency: int = 1,
        prefetch: int = 0,
        lease: Duration | None = None,
        grace: Duration | Literal["none"] = _USUAL_GRACE,
        robot: str | None = None,
        isolation: bool | Isolation = False,
        health: str | None = None,
        middleware: Sequence[Middleware] = (),
    ) -> None:
        if not isinstance(isolation, bool | Isolation):
            raise TypeError(f"isolation must be True, False or an acta.Isolation, not {isolation!r}")
        self._set_size(concurrency, prefetch)
        self._served = Served(queue)
        self._lease = lease
        self._stops_at_once = grace == "none"
        # This is also how long a handler may clean up after a wait, which development should not change.
        self._grace = _USUAL_GRACE if self._stops_at_once else _checked_grace(grace)
        self._robot = robot
        self._isolation = Isolation() if isolation is True else isolation or None
        self._health_address = None if health is None else parse_address(health)
        # The probe of `acta-worker --health`, which answers for all the command's workers.
        self._shared_probe: Probe | None = None
        # The log level of `acta-worker`, which isolated child processes use too.
        self._log_level: str | None = None
        self._handlers = Handlers(self._served.first._middleware.around(middleware))
        # By their keys.
        self._declared: dict[str, Declared] = {}
        self._shutdown = PerProcess(Shutdown)

    @overload
    def handler(self, name: str | None = None, /) -> Callable[[H], H]: ...
    @overload
    def handler(self, name: H, /) -> H: ...
    def handler(self, name: Any = None, /) -> Any:
        """Register a function for the jobs of a name, or without a name for all others. It returns the output.

        The function takes an `Item`, which describes how exceptions count. The worker claims only the names that have a
        handler. Each job starts with empty context variables, and Django's connections are handled as in a request. A
        final failure is logged as an error.

        Plain functions run on threads, so use `isolation` for work that is CPU-bound or may hang or crash. Async
        functions run on an event loop. A loop that is blocked for 2 seconds is reported, at most once a minute. Its
        worker then claims no jobs until the loop goes on, unless `Client.result` is waiting for one. After 10 seconds,
        it gives back the jobs of the other async handlers.

        If its job is cancelled, times out or loses its lease, an async handler is cancelled with its steps, and may
        clean up in `finally`. Work in `asyncio.to_thread` goes on, and can overlap the job's next attempt: after a
        timeout, a lost lease or a shutdown. Give such work calls of `item.check()`, or a longer `grace`.
        """
        if callable(name):
            return self.handler()(name)
        return self._decorator(name)

    def batch_handler(self, name: str, /, *, size: int, wait: Duration = 0) -> Callable[[B], B]:
        """Register a function for lists of up to `size` items of one name and queue. A call takes one slot.

        The worker waits up to `wait` for a batch to fill. The function returns a list with an output or an exception
        for each item, in order, or None if all that it has not settled have succeeded. If it raises or times out,
        the items come back in smaller batches without using an attempt, until the bad one fails alone.
        """
        if not is_name(name):
            raise ValueError(f"a batch handler needs a job name of {NAME_RULE}, not {name!r}")
        if type(size) is not int or not 1 <= size <= _MAX_BATCH:
            raise ValueError(f"size must be an integer from 1 to {_MAX_BATCH}, not {size!r}")
        if (limit := seconds("wait", wait)) == FOREVER:
            raise ValueError("wait must be finite, or a batch that does not fill would never run")
        return cast(Callable[[B], B], self._decorator(name, size, limit))

    @overload
    def on_failure(self, name: str | Task[..., Any] | None = None, /) -> Callable[[H], H]: ...
    @overload
    def on_failure(self, name: H, /) -> H: ...
    def on_failure(self, name: Any = None, /) -> Any:
        """Register a function for each final failure of a task or a job name. Without either, it takes all others.

        It runs as a job of the queue `NAME.on-failure`, with retries, even if the ledger has decided the failure.
        Its item has the failed job's name, key, payload and metadata, and `item.failure` says what happened.
        """
        if isinstance(name, Task):
            name = name.name
        elif callable(name):
            return self.on_failure()(name)
        elif name is not None and not is_name(name):
            raise ValueError(f"on_failure takes an acta.Task or a job name of {NAME_RULE}, not {name!r}")
        return self._decorator(name, on_failure=True)

    @overload
    def task(self, function: Callable[P, R], /) -> Task[P, R]: ...
    @overload
    def task(
        self, /, *, queue: BaseQueue | None = None, **options: Unpack[ItemOptions]
    ) -> Callable[[Callable[P, R]], Task[P, R]]: ...
    def task(self, function: Any = None, /, *, queue: BaseQueue | None = None, **options: Unpack[ItemOptions]) -> Any:
        """Register a function whose arguments are the payload. The job is named after it, unless `name` is given.

        If the worker has several queues, `queue` says to which of them the task adds its jobs.

        The options are those of `ItemOptions`. Set `name` so that renaming the function strands no jobs. A job name
        starts with a letter or digit, so a function such as `_send` needs one. Inside the function,
        `acta.current_item()` gives the item, for steps, progress and waits.

        With `max_attempts=1` or `retryable=False`, a failure is also final for a job that was added by name. A job that
        was added through the task keeps the attempts that `using` gave it.
        """

        def register(function: Callable[P, R]) -> Task[P, R]:
            target = copy.copy(self._served.choose(queue))
            self._handlers.middleware.cipher.require_key_of(target._cipher, "the task's queue")
            target._middleware = self._handlers.middleware
            task = Task(target, function, options)
            self._handlers.add(task.name, Registration(task._handler(), once=allows_no_retry(options)))
            return task

        if isinstance(function, str):
            raise TypeError(f"write @worker.task(name={function!r})")
        return register if function is None else register(function)

    def schedule(
        self,
        name: str,
        expression: str,
        item: NewItem | None = None,
        *,
        queue: BaseQueue | None = None,
        **options: Unpack[ScheduleOptions],
    ) -> None:
        """Declare a schedule as `Queue.schedule` does, but without a request, so that it is safe at import.

        The worker stores its schedules before its first claim, and waits out an outage for that. If one is refused,
        as for an invalid expression or a token without the right `add`, the worker stops with an `ApiError`.

        The jobs go to `queue`, or else to the queue of a task's item, or else to the worker's only queue.
        """
        if not isinstance(expression, str):
            raise TypeError(f'the schedule {name!r} needs an expression such as "0 6 * * *", not {expression!r}')
        if unknown := options.keys() - ScheduleOptions.__optional_keys__:
            known = ", ".join(ScheduleOptions.__annotations__)
            raise TypeError(f"the schedule {name!r} has the unknown option {min(unknown)!r}; use queue, {known}")
        cipher = self._handlers.middleware.cipher
        if isinstance(queue, BaseQueue):
            cipher.require_key_of(queue._cipher, "the schedule's queue")
        path = self._served.path_for("schedule", queue, item)
        self._declare(Declaration(cipher, path, name, expression, item, options))

    def limit(self, name: str, *, queue: BaseQueue | None = None, **options: Unpack[LimitOptions]) -> None:
        """Declare a limit as `Queue.set_limit` does, but without a request. It is stored like a `schedule`.

        That needs the right `operate`. Each start replaces what an operator has made of the limit since, and the limit
        stays after the call is gone from your code. A worker with several queues needs `queue`.
        """
        self._declare(LimitDeclaration(self._served.path_for("limit", queue), name, options))

    def configure(self, *, queue: BaseQueue | None = None, **settings: Unpack[QueueSettings]) -> None:
        """Declare settings as `Queue.configure` does, but without a request. They are stored like a `limit`.

        A job that is added before the first worker has stored them may still get the earlier settings.
        """
        path = self._served.path_for("configure", queue)
        self._declare(SettingsDeclaration(path, settings, earlier=self._declared.get(path)))

    def run(self, *, wait: Duration = FOREVER, wait_for_limits: bool = True) -> None:
        """Work until Ctrl+C, SIGTERM or `stop`, or until there has been nothing to do for `wait`.

        With `wait_for_limits`, go on while a limit holds ready items back. The queue's `remainder` says what is left.

        Async handlers run on one background loop, which the process's workers share. They can therefore share an
        `httpx.AsyncClient` or a connection pool.
        """
        limit = self._check_run(wait)
        with self._shutdown.get() as shutdown, SignalWatch():
            self._work(shutdown, None, limit, wait_for_limits)

    async def run_async(self, *, wait: Duration = FOREVER, wait_for_limits: bool = True) -> None:
        """Like `run`, with async handlers on the running loop. Cancelling it begins a graceful shutdown.

        It handles signals, so await it as the program's main work. As a background task it would take SIGTERM and end,
        while the application went on. Use `running` for that.
        """
        limit = self._check_run(wait)
        with self._shutdown.get() as shutdown, SignalWatch():
            done = self._start(shutdown, limit, wait_for_limits)
            try:
                await asyncio.shield(done)
            finally:
                shutdown.requested = True
                await asyncio.shield(done)

    def running(self) -> "AbstractAsyncContextManager[Self, None]":
        """Work in the background of an `async with` block, such as a web application's lifespan.

        Signals are left to the application. An error that ends the worker is logged, and raised when the block ends.

        Async handlers run on the caller's loop.
        """
        return _Running(self)

    def stop(self) -> None:
        """Begin a graceful shutdown. Safe to call from any thread and from a signal handler.

        Running jobs get the worker's `grace`. Then `Item.check` raises, or an async handler is cancelled, which
        releases its job. An async handler's running steps first get 5 more seconds. The jobs of handlers that have
        still not stopped are given back, and are due 5 seconds later, by when the process should have exited. `run`
        returns within `grace` plus 8 seconds, even if the server is silent. An idle worker stops at once.

        If a claim is unanswered, the worker repeats it once and releases its items, as a loop does. If that fails too,
        they return as after a crash.

        Ctrl+C, Ctrl+Break and SIGTERM have the same effect. A system failure after such a signal uses no attempt,
        because the signal may also have ended a program that the job runs, as under systemd.
        """
        self._shutdown.get().requested = True

    @property
    def _grace_at_stop(self) -> float | None:
        return None if self._stops_at_once else self._grace

    def _declare(self, declared: Declared) -> None:
        self._declared[declared.key] = declared

    def _decorator(self, name: str | None, size: int = 0, wait: float = 0, on_failure: bool = False) -> Any:
        def register(function: H) -> H:
            self._handlers.add(name, Registration(function, size, wait), on_failure)
            return function

        return register

    def _serving(self, served: Served) -> Self:
        """A copy for other queues. Tasks that are imported later can still name any of this worker's."""
        worker = copy.copy(self)
        worker._served = served
        return worker

    def _set_size(self, concurrency: int, prefetch: int) -> None:
        if concurrency < 1 or prefetch < 0 or concurrency + prefetch > _MAX_CLAIMED:
            raise ValueError(f"concurrency must be 1 or more, prefetch 0 or more, and their sum at most {_MAX_CLAIMED}")
        self._concurrency, self._prefetch = concurrency, prefetch

    def _check_run(self, wait: Duration) -> float:
        refuse_while_loading()
        self._handlers.check()
        if self._handlers.names(on_failure=True) != []:
            self._served.at_start().check_failure_queues()
        if self._isolation:
            if isinstance(self._served.first._http.verify, ssl.SSLContext):
                raise ValueError(
                    "with isolation, the client's `verify` must be a path: a child cannot share an SSLContext"
                )
            self._handlers.pickled()
        return seconds("wait", wait)

    def _start(self, shutdown: Shutdown, wait: float, wait_for_limits: bool) -> asyncio.Future[None]:
        """Claims, heartbeats and settles stay on threads, so that a busy loop loses no lease."""
        loop = asyncio.get_running_loop()
        if self._stops_at_once and not self._isolation:
            keep_handler_threads_apart(loop)
        work = partial(self._work, shutdown, loop, wait, wait_for_limits)
        return asyncio.wrap_future(start_daemon("acta-worker", work))

    def _work(
        self, shutdown: Shutdown, loop: asyncio.AbstractEventLoop | None, wait: float, wait_for_limits: bool
    ) -> None:
        with ExitStack() as stack:
            try:
                health = self._start_health(stack, loop)
                http = self._served.first._http
                queue_workers = self._open(http, self._concurrency, shutdown, obstacle=self._handlers.obstacle)
                stack.callback(lambda: queue_workers.close(shutdown.deadline))
                shutdown.add_worker()
                batches = Batches(self._handlers, queue_workers)
                pool = Pool(queue_workers, batches, shutdown, self._concurrency, self._prefetch, health)
                intake = Intake(queue_workers.queues, queue_workers.claim, wait, wait_for_limits)
                pool.run(self._runner(pool, loop), intake, self._grace_at_stop)
            finally:
                shutdown.remove_worker()
                self._shutdown.set(Shutdown())

    def _open(self, http: Http, concurrency: int, shutdown: Shutdown | None, **options: Any) -> QueueWorkers:
        create = partial(
            QueueWorker,
            http,
            robot=self._robot,
            lease=self._lease,
            concurrency=concurrency,
            shutdown=shutdown,
            grace=self._grace,
            middleware=self._handlers.middleware,
            **options,
        )
        return QueueWorkers(self._served.at_start().weights, self._handlers, self._declared, create)

    def _start_health(self, stack: ExitStack, loop: asyncio.AbstractEventLoop | None) -> Health | None:
        probe = self._shared_probe or (self._health_address and stack.enter_context(Probe(self._health_address)))
        if not probe:
            return None
        health = Health(self._concurrency, lambda: None if self._isolation else loop or loops.get().background)
        probe.checks.append(health.fault)
        stack.callback(probe.checks.remove, health.fault)
        return health

    def _runner(self, pool: Pool, loop: asyncio.AbstractEventLoop | None) -> Runner:
        if not self._isolation:
            return InProcess(pool, self._handlers, loop)
        set_up = SetUp(
            handlers=self._handlers.pickled(),
            endpoint=self._served.first._http.endpoint,
            verify=self._served.first._http.verify,
            robot=pool.queue_workers.robot,
            lease=self._lease,
            grace=self._grace,
            uses_django=django_hooks.is_in_use(),
            log_level=self._log_level,
            reports_memory=self._isolation.max_memory is not None,
        )
        return Isolated(pool, self._isolation, set_up)


def _checked_grace(grace: Duration) -> float:
    try:
        return seconds("grace", grace)
    except ValueError as error:
        raise ValueError(f'{error}; to give jobs back at once, write grace="none"') from None


class _Running(Generic[W]):
    """Not `@asynccontextmanager`, which cannot pass on a frozen dataclass exception."""

    def __init__(self, worker: W) -> None:
        self._worker = worker
        self._signals = SignalWatch()

    async def __aenter__(self) -> W:
        worker = self._worker
        limit, self._shutdown = worker._check_run(FOREVER), worker._shutdown.get()
        self._done = worker._start(self._shutdown, limit, True)
        self._done.add_done_callback(self._report)
        self._signals.__enter__()
        return worker

    async def __aexit__(self, *_: object) -> None:
        self._shutdown.requested = True
        try:
            await asyncio.shield(self._done)
        finally:
            self._signals.__exit__()

    def _report(self, done: asyncio.Future[None]) -> None:
        if error := done.exception():
            logger.error("the worker of %s has stopped", self._worker._served, exc_info=error)
