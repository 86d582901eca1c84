"""A worker that runs decorated handlers on threads and an event loop, or in child processes."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, ExitStack
from typing import Any, Generic, ParamSpec, TypeVar, overload

from typing_extensions import Self, Unpack

from . import _django
from ._child_process import SetUp, refuse_while_loading
from ._handlers import Handler, Handlers
from ._health import Health
from ._http import logger
from ._in_process import InProcess
from ._intake import Intake
from ._isolation import Isolated, Isolation, check_isolation
from ._loops import loops
from ._options import ItemOptions
from ._pool import Pool, Runner
from ._probe import Probe, parse_address
from ._process import PerProcess
from ._queue import BaseQueue
from ._session import Session
from ._shutdown import Shutdown
from ._task import Task
from ._wire import FOREVER, NAME_RULE, Duration, is_name, seconds

H = TypeVar("H", bound=Handler)
P = ParamSpec("P")
R = TypeVar("R")
W = TypeVar("W", bound="Worker")

_MAX_CLAIMED = 10_000


class Worker:
    """Runs up to `concurrency` handlers at once, and claims `prefetch` more items ahead of them.

    With `isolation`, each runs in a child process, so that one that hangs or crashes harms no other job.
    With `health="HOST:PORT"`, it answers HTTP health probes there while it runs.
    """

    def __init__(
        self,
        queue: BaseQueue,
        *,
        concurrency: int = 1,
        prefetch: int = 0,
        lease: Duration | None = None,
        grace: Duration = 25,
        robot: str | None = None,
        isolation: bool | Isolation = False,
        health: str | None = None,
    ) -> None:
        if not isinstance(isolation, bool | Isolation):
            raise TypeError(f"isolation must be True, False or an acta.Isolation, not {isolation!r}")
        self._set_size(concurrency, prefetch)
        self._queue = queue
        self._lease = lease
        self._grace = seconds("grace", grace)
        self._robot = robot
        self._isolation = Isolation() if isolation is True else isolation or None
        self._health_address = None if health is None else parse_address(health)
        # That of `acta-worker --health`, which answers for all its workers.
        self._shared_probe: Probe | None = None
        # That of `acta-worker`, for the children.
        self._log_level: str | None = None
        self._handlers = Handlers()
        self._shutdown = PerProcess(Shutdown)

    @overload
    def handler(self, name: str | None = None, /) -> Callable[[H], H]: ...
    @overload
    def handler(self, name: H, /) -> H: ...
    def handler(self, name: Any = None, /) -> Any:
        """Register a function for the jobs of a name, or without a name for all others. It returns the output."""
        if callable(name):
            return self.handler()(name)

        def register(function: H) -> H:
            self._handlers.add(name, function)
            return function

        return register

    @overload
    def task(self, function: Callable[P, R], /) -> Task[P, R]: ...
    @overload
    def task(self, /, **options: Unpack[ItemOptions]) -> Callable[[Callable[P, R]], Task[P, R]]: ...
    def task(self, function: Any = None, /, **options: Unpack[ItemOptions]) -> Any:
        """Register a function whose arguments are the payload. The job has its name, unless `name` is given."""

        def register(function: Callable[P, R]) -> Task[P, R]:
            task = Task(self._queue, function, options)
            self._handlers.add(task.name, task._handler())
            return task

        if isinstance(function, str):
            raise TypeError(f"write @worker.task(name={function!r})")
        return register if function is None else register(function)

    def run(self, *, wait: Duration = FOREVER, wait_for_limits: bool = True) -> None:
        """Work until Ctrl+C, SIGTERM or `stop`, or until there has been nothing to do for `wait`.

        With `wait_for_limits`, go on while a limit holds ready items back. The queue's `remainder` says what is left.
        """
        limit = self._check_run(wait)
        with self._shutdown.get() as shutdown:
            self._work(shutdown, None, limit, wait_for_limits)

    async def run_async(self, *, wait: Duration = FOREVER, wait_for_limits: bool = True) -> None:
        """Like `run`, with async handlers on the running loop. Cancelling it begins a graceful shutdown."""
        limit = self._check_run(wait)
        with self._shutdown.get() as shutdown:
            done = self._start(shutdown, limit, wait_for_limits)
            try:
                await asyncio.shield(done)
            finally:
                shutdown.requested = True
                await asyncio.shield(done)

    def running(self) -> "AbstractAsyncContextManager[Self, None]":
        """Work in the background of an `async with` block, such as a web application's lifespan.

        Signals are left to the application. An error that ends the worker is logged, and raised when the block ends.
        """
        return _Running(self)

    def stop(self) -> None:
        """Begin a graceful shutdown. Safe to call from any thread and from a signal handler."""
        self._shutdown.get().requested = True

    def _set_size(self, concurrency: int, prefetch: int) -> None:
        if concurrency < 1 or prefetch < 0 or concurrency + prefetch > _MAX_CLAIMED:
            raise ValueError(f"concurrency must be 1 or more, prefetch 0 or more, and their sum at most {_MAX_CLAIMED}")
        self._concurrency, self._prefetch = concurrency, prefetch

    def _check_run(self, wait: Duration) -> float:
        refuse_while_loading()
        if not self._handlers:
            raise ValueError("the worker has no handlers; decorate a function with @worker.handler or @worker.task")
        for name in self._handlers.names or []:
            if not is_name(name):
                raise ValueError(f"a handler has the invalid job name {name!r}: use {NAME_RULE}")
        if self._isolation:
            check_isolation(self._queue._http.verify)
            self._handlers.pickled()
        return seconds("wait", wait)

    def _start(self, shutdown: Shutdown, wait: float, wait_for_limits: bool) -> asyncio.Future[None]:
        """Claims, heartbeats and settles stay on threads, so that a busy loop loses no lease."""
        loop = asyncio.get_running_loop()
        done: Future[None] = Future()

        def work() -> None:
            try:
                self._work(shutdown, loop, wait, wait_for_limits)
            except BaseException as error:
                done.set_exception(error)
            else:
                done.set_result(None)

        threading.Thread(target=work, name="acta-worker", daemon=True).start()
        return asyncio.wrap_future(done)

    def _work(
        self, shutdown: Shutdown, loop: asyncio.AbstractEventLoop | None, wait: float, wait_for_limits: bool
    ) -> None:
        queue, names = self._queue, self._handlers.names
        with ExitStack() as stack:
            try:
                health = self._start_health(stack, loop)
                session = Session(
                    queue._http, queue._path, self._robot, self._lease, names, self._concurrency, shutdown
                )
                # A thread cannot be killed, so an item that is still running must not be offered to others yet.
                stack.callback(session.close, release=False)
                shutdown.add_worker()
                pool = Pool(session, shutdown, self._concurrency, self._prefetch, health)
                pool.run(self._runner(pool, loop), Intake(queue, session, wait, wait_for_limits), self._grace)
            finally:
                shutdown.remove_worker()
                self._shutdown.set(Shutdown())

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
            endpoint=self._queue._http.endpoint,
            verify=self._queue._http.verify,
            path=self._queue._path,
            robot=pool.session.robot,
            lease=self._lease,
            uses_django=_django.is_in_use(),
            log_level=self._log_level,
            reports_memory=self._isolation.max_memory is not None,
        )
        return Isolated(pool, self._isolation, set_up)


class _Running(Generic[W]):
    """Not `@asynccontextmanager`, which cannot pass on a frozen dataclass exception."""

    def __init__(self, worker: W) -> None:
        self._worker = worker

    async def __aenter__(self) -> W:
        worker = self._worker
        limit, self._shutdown = worker._check_run(FOREVER), worker._shutdown.get()
        self._done = worker._start(self._shutdown, limit, True)
        self._done.add_done_callback(self._report)
        return worker

    async def __aexit__(self, *_: object) -> None:
        self._shutdown.requested = True
        await asyncio.shield(self._done)

    def _report(self, done: asyncio.Future[None]) -> None:
        if error := done.exception():
            logger.error("the worker of %s has stopped", self._worker._queue.name, exc_info=error)
