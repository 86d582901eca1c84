"""Makes small handlers as JSON, which programs.py, programs.mjs and programs.rs run.

A step's `outcomes` are those of its first real runs, after which it succeeds. So a wrong repeat changes the result.
"""

from dataclasses import dataclass, replace

HOUR_MS = 3_600_000
SUCCEEDS = [[], ["ok", "system"], ["ok", "business"]]
FAILS = [["system"], ["system"], ["system", "system"], ["system", "business"], ["business"]]


def step(name, *outcomes, body=(), **retries):
    return {"do": "step", "name": name, "outcomes": outcomes, "body": body, **retries}


def attempt(body, fallback, rethrow=False):
    return {"do": "try", "body": body, "fallback": fallback, "rethrow": rethrow}


def loop(times, *body):
    return {"do": "loop", "times": times, "body": body}


def parallel(left, right):
    return {"do": "parallel", "left": left, "right": right}


def sleep(name, ms=HOUR_MS):
    return {"do": "sleep", "name": name, "ms": ms}


def signal(name, signal="go", ms=24 * HOUR_MS):
    return {"do": "signal", "name": name, "signal": signal, "ms": ms}


def spawn(name, *numbers):
    """The child of a negative number fails."""
    return {"do": "spawn", "name": name, "numbers": numbers}


def children(name, look):
    return {"do": "children", "name": name, "look": look}


REPORT = {"do": "report"}


@dataclass(frozen=True)
class Scope:
    depth: int = 0
    may_wait: bool = True
    # Parallel branches add this to their names.
    branch: str = ""
    shares_step_names: bool = False
    # Whether the handler would go on after a failure here, by a `try` or by a step's retry.
    is_guarded: bool = False
    # A branch outlives the failure of its sibling, so a handler that went on would race with it.
    may_fail: bool = True


class Generator:
    def __init__(self, rng, size, waits_in_steps):
        self.rng, self.left, self.waits_in_steps = rng, size, waits_in_steps

    def program(self):
        operations = []
        while self.left > 0:
            operations += self.operations(Scope())
        return operations

    def block(self, scope, least=1, **changes):
        scope = replace(scope, depth=scope.depth + 1, **changes)
        return [operation for _ in range(self.rng.randint(least, 2)) for operation in self.operations(scope)]

    def operations(self, scope):
        self.left -= 1
        weights = {self.step: 6, self.report: 2} | ({self.sleep: 2, self.signal: 2} if scope.may_wait else {})
        if scope.depth < 3 and self.left > 0:
            weights |= {self.attempt: 5, self.nested_step: 2, self.loop: 2, self.choice: 2, self.parallel: 3}
        # What a wait for children covers would depend on the other branch's pace.
        if not scope.branch:
            weights[self.family] = 2
        return self.rng.choices(list(weights), list(weights.values()))[0](scope)

    def name(self, scope):
        return self.rng.choice("ab") + scope.branch

    def step(self, scope, failure_rate=0.35):
        name = self.rng.choice("ab") if scope.shares_step_names else self.name(scope)
        if not scope.may_fail:
            return [step(name)]
        outcomes = self.rng.choice(FAILS if self.rng.random() < failure_rate else SUCCEEDS)
        retries = {"tries": self.rng.randint(1, 3), "backoffMs": self.rng.choice([1, HOUR_MS])}
        return [step(name, *outcomes, **(retries if self.rng.random() < 0.3 else {}))]

    def nested_step(self, scope):
        return [self.step(scope)[0] | {"body": self.block(scope, is_guarded=True, may_wait=self.waits_in_steps)}]

    def attempt(self, scope):
        inside = replace(scope, is_guarded=True, may_fail=True)
        body = self.block(inside) if self.rng.random() < 0.5 else self.step(inside, failure_rate=0.9)
        return [attempt(body, self.block(scope, least=0), rethrow=scope.may_fail and self.rng.random() < 0.2)]

    def loop(self, scope):
        return [loop(2, *self.block(scope))]

    def choice(self, scope):
        return [*self.step(scope), {"do": "if", "then": self.block(scope), "else": self.block(scope)}]

    def parallel(self, scope):
        may_fail = scope.may_fail and not scope.is_guarded
        scope = replace(scope, may_fail=may_fail, shares_step_names=self.rng.random() < 0.15)
        return [parallel(*(self.block(scope, branch=f"{scope.branch}-{side}") for side in ("left", "right")))]

    def sleep(self, scope):
        return [sleep(self.name(scope), self.rng.choice([1, HOUR_MS]))]

    def signal(self, scope):
        if self.rng.random() < 0.25:
            return [signal(self.name(scope), f"never{scope.branch}", ms=1)]
        return [signal(self.name(scope), f"go{scope.branch}")]

    def family(self, scope):
        numbers = self.rng.choice([[2], [-1], [2, -1]])
        # A spawn that is never awaited, or only by a later wait, is allowed too.
        is_awaited = scope.may_wait and self.rng.random() < 0.85
        wait = [children(self.name(scope), look=self.rng.random() < 0.6)] if is_awaited else []
        return [spawn(self.name(scope), *numbers), *wait]

    def report(self, _):
        return [REPORT]
