"""Edits a handler at random between the runs of its job. ACTA_SEED repeats a run."""

import asyncio
import itertools
import os
import random
from collections import defaultdict
from dataclasses import dataclass, field

import pytest

from deploys import HOUR

SEED = int(os.environ.get("ACTA_SEED") or random.randrange(2**32))
JOBS = 2
EDITS = 8
SIGNALS = ("red", "green")


@dataclass(eq=False)
class Call:
    kind: str
    name: str
    hours: int | None = None
    signal: str | None = None
    # A step has one list of calls, and `parallel` several.
    blocks: list = field(default_factory=list)


class Program:
    def __init__(self, chance):
        self.chance = chance
        self.names = (f"n{number}" for number in itertools.count())
        self.calls = [self.new_call(0) for _ in range(4)]

    def new_call(self, depth):
        chance, name = self.chance, next(self.names)
        kind = chance.choice(["sleep", "signal"] * 2 + ["step", "parallel"] * (depth < 2))
        if kind == "sleep":
            return Call(kind, name, chance.choice([1, 3, 20, 720]))
        if kind == "signal":
            return Call(kind, name, chance.choice([None, 2, 30]), chance.choice(SIGNALS))
        sizes = [chance.randint(0, 2)] if kind == "step" else [chance.randint(1, 2) for _ in range(2)]
        return Call(kind, name, blocks=[[self.new_call(depth + 1) for _ in range(size)] for size in sizes])

    def blocks(self, calls):
        yield calls
        for call in calls:
            for block in call.blocks:
                yield from self.blocks(block)

    def edit(self):
        chance = self.chance
        action, block = chance.choice(["insert", "remove", "move", "shuffle", "fork"]), self.any_block()
        if action == "shuffle":
            chance.shuffle(block)
        elif action == "fork" and len(block) > 1:
            block[:2] = [Call("parallel", next(self.names), blocks=[block[:1], block[1:2]])]
        else:
            call = block.pop(chance.randrange(len(block))) if block and action != "insert" else self.new_call(1)
            if action != "remove":
                target = self.any_block()
                target.insert(chance.randint(0, len(target)), call)

    def any_block(self):
        return self.chance.choice([self.calls, *self.blocks(self.calls)])


class Witness:
    """Runs a program, and checks each wait that ends. A wait's identity is its name and the steps that it is in."""

    def __init__(self, app, program):
        self.app = app
        self.program = program
        self.first_reached = {}
        self.results = {}
        self.takers = defaultdict(set)

    async def handle(self, item):
        await self.run(item, self.program.calls, ())

    async def run(self, item, calls, path):
        for call in calls:
            if call.kind == "parallel":
                await asyncio.gather(*(self.run(item, block, path) for block in call.blocks))
            elif call.kind == "step":
                await item.aio.step(call.name, lambda call=call: self.run(item, call.blocks[0], (*path, call.name)))
            else:
                await self.wait(item, call, (*path, call.name))

    async def wait(self, item, call, identity):
        now = self.app.hours(item)
        since = self.first_reached.setdefault(identity, now)
        try:
            if call.kind == "sleep":
                result = await item.aio.sleep(call.hours * HOUR, step=call.name)
            else:
                timeout = {"timeout": call.hours * HOUR} if call.hours else {}
                result = await item.aio.wait_signal(call.signal, **timeout, step=call.name)
        except TimeoutError:
            result = None
        assert self.results.setdefault(identity, result) == result, f"{call} changed its result"
        if result is None:
            assert call.hours and now >= since + call.hours, f"{call} ended early"
        else:
            self.takers[result].add(identity)
            assert result.startswith(call.signal) and self.takers[result] == {identity}, f"{call} took {result}"


@pytest.mark.parametrize("case", [0, *(pytest.param(case, marks=pytest.mark.full) for case in (1, 2))])
def test_no_named_wait_ends_early_and_no_signal_is_used_twice(app, case):
    print(f"ACTA_SEED={SEED}")
    chance, numbers = random.Random(f"{SEED} {case}"), itertools.count()

    def send(signal):
        if app.job.state != "succeeded":
            app.signal(signal, f"{signal} {next(numbers)}")

    for _ in range(JOBS):
        program = Program(chance)
        app.start(Witness(app, program).handle)
        for _ in range(EDITS):
            program.edit()
            if chance.random() < 0.5:
                send(chance.choice(SIGNALS))
            app.driver.skip(chance.choice([1, 2, 25]) * HOUR)
        # No wait is forgotten either. The job may still await a signal that the last edit has removed.
        wanted = [call.signal for block in program.blocks(program.calls) for call in block if call.signal]
        for signal in (*SIGNALS, *wanted):
            send(signal)
        assert app.driver.finish(app.id).state == "succeeded"
