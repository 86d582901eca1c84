"""Runs the programs of program_generator.py, which are jobs' payloads. programs.mjs and programs.rs do the same.

A job notes what really happens in the file `KEY.events`, and returns the trace of the outcomes that it was given.
"""

import asyncio
import time
from pathlib import Path

import acta


class Declined(Exception):
    """The system failure of a step."""


class Run:
    """One run of an async handler."""

    gather, pause = staticmethod(asyncio.gather), staticmethod(asyncio.sleep)

    def __init__(self, item, calls):
        self.item, self.calls, self.events = item, calls, Path(f"{item.key}.events")
        self.is_dead = False

    def record(self, event):
        with self.events.open("a") as events:
            events.write(f"{event}\n")

    def count(self, event):
        return self.events.read_text().splitlines().count(event)

    async def reach(self, point):
        """Stops the job if this is its first time at the point that the payload names."""
        stop = self.item.payload.get("stop")
        if not self.is_dead:
            self.record(f"at {point}")
            if not stop or stop["at"] != point or self.count("stopped"):
                return
            self.record("stopped")
            if stop["how"] == "fail":
                raise RuntimeError("interrupted")
            self.is_dead = stop["how"] != "pause"
            Path(f"{self.item.key} {self.item.id} {self.item.fence} stopped").touch()
        while not Path(f"{self.item.key}.go").exists():
            await self.pause(0.02)
        if self.is_dead:
            raise RuntimeError("this run has lost its job")

    async def play(self):
        self.record("run")
        return await self.block(self.item.payload["program"], "p", [])

    async def block(self, operations, place, trace):
        for index, operation in enumerate(operations):
            here = f"{place}.{index}"
            await self.reach(f"{here}:before")
            await getattr(self, f"do_{operation['do']}")(operation, here, trace)
            await self.reach(f"{here}:after")
        return trace

    async def work(self, step, here):
        await self.reach(f"{here}:inside")
        trace = await self.block(step["body"], here, [])
        await self.reach(f"{here}:effect")
        self.record(f"effect {here}")
        nth = self.count(f"effect {here}")
        outcome = step["outcomes"][nth - 1] if nth <= len(step["outcomes"]) else "ok"
        if outcome == "system":
            raise Declined(f"declined {here}@{nth}")
        if outcome == "business":
            raise acta.BusinessException(f"declined {here}@{nth}", "declined")
        await self.reach(f"{here}:unsaved")
        return [*trace, f"{here}@{nth}"]

    async def do_step(self, step, here, trace):
        options = {"max_attempts": step["tries"], "backoff": step["backoffMs"] / 1000} if "tries" in step else {}
        trace += await self.calls.step(step["name"], self.function(lambda: self.work(step, here)), **options)

    def function(self, start):
        async def call():
            return await start()

        return call

    async def do_try(self, operation, here, trace):
        try:
            await self.block(operation["body"], here, trace)
        except (Declined, acta.BusinessException) as error:
            trace.append(f"{'system' if isinstance(error, Declined) else 'business'} {error}")
            await self.block(operation["fallback"], f"{here}c", trace)
            if operation["rethrow"]:
                raise

    async def do_loop(self, loop, here, trace):
        for turn in range(loop["times"]):
            await self.block(loop["body"], f"{here}t{turn}", trace)

    async def do_if(self, choice, here, trace):
        side = "then" if trace and trace[-1].endswith("@1") else "else"
        await self.block(choice[side], f"{here}{side}", trace)

    async def do_parallel(self, fork, here, trace):
        left, right = await self.gather(*(self.block(fork[side], f"{here}{side}", []) for side in ("left", "right")))
        trace += left + right

    async def do_sleep(self, sleep, *_):
        await self.calls.sleep(sleep["ms"] / 1000, step=sleep["name"])

    async def do_signal(self, wait, _, trace):
        try:
            value = await self.calls.wait_signal(wait["signal"], wait["ms"] / 1000, step=wait["name"])
        except TimeoutError:
            value = 0
        trace.append(f"{wait['signal']}@{value}")

    async def do_spawn(self, spawn, *_):
        await self.calls.spawn(spawn["name"], [{"name": "square", "payload": number} for number in spawn["numbers"]])

    async def do_children(self, wait, _, trace):
        children = await self.calls.wait_for_children(step=wait["name"])
        if wait["look"]:
            trace.append(f"failed@{children.counts.failed}")

    async def do_report(self, _, here, __):
        await self.calls.progress(here)
        await self.calls.log(f"report {here}\n")


def finish(coroutine):
    """Runs a coroutine that never yields."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking handler has no event loop")


class BlockingCalls:
    def __init__(self, item):
        self.item = item

    def __getattr__(self, name):
        async def call(*arguments, **options):
            return getattr(self.item, name)(*arguments, **options)

        return call


class BlockingRun(Run):
    """One run of a blocking handler, which takes parallel branches in turn."""

    async def gather(self, *branches):
        try:
            return [await branch for branch in branches]
        finally:
            branches[-1].close()

    async def pause(self, seconds):
        time.sleep(seconds)

    def function(self, start):
        return lambda: finish(start())


async def program(item):
    return await Run(item, item.aio).play()


def blocking_program(item):
    return finish(BlockingRun(item, BlockingCalls(item)).play())
