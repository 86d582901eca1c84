"""The real time, even in an application's test that freezes it. Leases and requests go on regardless."""

import asyncio
import sys
import time
from functools import partial

# freezegun replaces every module attribute that is `time.monotonic`, and may have done so already.
monotonic: "partial[float]" = partial(getattr(sys.modules.get("freezegun.api"), "real_monotonic", time.monotonic))


def new_event_loop() -> asyncio.AbstractEventLoop:
    """A loop whose timers run on this clock."""
    loop = asyncio.new_event_loop()
    if isinstance(loop, asyncio.BaseEventLoop):
        vars(loop)["time"] = monotonic
    return loop
