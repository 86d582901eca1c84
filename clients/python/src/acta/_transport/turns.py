"""Makes a coroutine's HTTP requests on this package's threads, so that both kinds of client share one pool."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from .._model.request import LocalTimeout, ReadTimeout, Response
from .._model.wire import FOREVER
from .._runtime.clock import monotonic
from .._runtime.process import PerProcess
from .._runtime.threads import start_request, wake
from .flight import Flight

# A burst of coroutines waits its turn rather than using up the process's file descriptors.
# Requests that the server holds back would keep the others waiting, so they have a limit of their own.
_ASYNC_REQUESTS = 20
# A request that takes this many seconds, as when it waits for a lock, passes its turn on. Only so many may do that.
_SLOW_REQUEST = 0.5
_MAX_SLOW_REQUESTS = 100
# A thread that waits for the server ends by the deadline itself, and knows the cause. This is for any other.
_GRACE = 0.1

# The free turns of an event loop, and its slow requests.
_LoopTurns = tuple[asyncio.Semaphore, set[Flight]]


class Turns:
    """Of one client."""

    def __init__(self) -> None:
        self._of_loops: PerProcess[dict[asyncio.AbstractEventLoop, _LoopTurns]] = PerProcess(dict)

    async def run(self, flight: Flight, request: Callable[[], Response]) -> Response:
        if flight.exchange.is_held:
            return await _on_thread(flight, request)
        of_loops, loop = self._of_loops.get(), asyncio.get_running_loop()
        if loop not in of_loops:
            for other in list(of_loops):
                if other.is_closed():
                    of_loops.pop(other, None)
            of_loops[loop] = asyncio.Semaphore(_ASYNC_REQUESTS), set()
        free, slow = of_loops[loop]

        def pass_turn() -> None:
            if len(slow) < _MAX_SLOW_REQUESTS:
                slow.add(flight)
                free.release()

        try:
            await asyncio.wait_for(free.acquire(), _time_left(flight) if free.locked() else None)
        except asyncio.TimeoutError:
            raise LocalTimeout("this client was still waiting for its other requests to end", is_unsent=True) from None
        timer = loop.call_later(_SLOW_REQUEST, pass_turn)
        try:
            return await _on_thread(flight, request)
        finally:
            timer.cancel()
            if flight in slow:
                slow.remove(flight)
            else:
                free.release()


async def _on_thread(flight: Flight, request: Callable[[], Response]) -> Response:
    def work() -> None:
        try:
            outcomes.append(request())
        except BaseException as error:
            outcomes.append(error)
        with suppress(RuntimeError):  # The loop has closed.
            loop.call_soon_threadsafe(wake, [ended])

    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()
    outcomes: list[Response | BaseException] = []
    try:
        start_request(work)
    except RuntimeError:  # The process has no room for a thread, or is exiting.
        return request()
    timer = None if (left := _time_left(flight)) is None else loop.call_later(left + _GRACE, wake, [ended])
    try:
        await ended
    finally:
        if timer:
            timer.cancel()
        activity = flight.local_work
        if not (has_ended := bool(outcomes)):
            flight.abandon()
    if not has_ended:
        if activity or not flight.has_sent:
            raise LocalTimeout(f"this client was still {activity or 'starting the request'}", not flight.has_sent)
        raise ReadTimeout("timed out")
    if isinstance(outcomes[0], Response):
        return outcomes[0]
    raise outcomes.pop()  # type: ignore[misc]


def _time_left(flight: Flight) -> float | None:
    return None if flight.exchange.deadline == FOREVER else flight.exchange.deadline - monotonic()
