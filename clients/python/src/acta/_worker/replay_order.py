"""Hands saved outcomes to parallel branches in the order in which an earlier run got them."""

import asyncio
import heapq
from dataclasses import dataclass
from itertools import count

from .branches import AsyncCalls

_Held = list[tuple[float, int, asyncio.Future[None]]]

# The kinds of waits that are part of a step. Its outcome has a place in the order, so they need none.
PARTS_OF_STEP = ("retry", "limit")


@dataclass(eq=False)
class OpenWait:
    """An async wait that has not returned."""

    kind: str
    id: str
    is_pending: bool = False
    # Whether a wait of its kind has returned meanwhile. The two then count as branches, and not as a race.
    is_overtaken: bool = False


class ReplayOrder:
    def __init__(self) -> None:
        self.waits: list[OpenWait] = []
        # The id of the last step or spawn that has returned or raised.
        self.last_returned: str | None = None
        # Branches may run on several loops. Each has a task that releases its calls.
        self._held: dict[asyncio.AbstractEventLoop, tuple[_Held, asyncio.Task[None]]] = {}
        self._arrivals = count()

    @property
    def is_holding(self) -> bool:
        return bool(self._held)

    async def hold(self, calls: AsyncCalls, position: float) -> None:
        """Return once the other branches have gone as far as they can, and no held call has a lower position."""
        loop = asyncio.get_running_loop()
        if loop not in self._held:
            self._held[loop] = [], loop.create_task(self._release(calls, loop))
        release = loop.create_future()
        heapq.heappush(self._held[loop][0], (position, next(self._arrivals), release))
        await calls.run_step(lambda: release)

    async def _release(self, calls: AsyncCalls, loop: asyncio.AbstractEventLoop) -> None:
        held = self._held[loop][0]
        try:
            while held:
                await calls.let_questions_end()
                if not (release := heapq.heappop(held)[2]).done():
                    release.set_result(None)
        finally:
            del self._held[loop]
            for *_, release in held:
                release.cancel()
