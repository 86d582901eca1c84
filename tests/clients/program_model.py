"""Judges a job by one uninterrupted pass through its program, in which each step has the outcome of its last real run.

The model has no journal and no replay, so it shares no rule with the clients.
"""

import re
from collections import Counter
from dataclasses import dataclass

SIDES = "left", "right"


@dataclass
class Failure(Exception):
    kind: str
    message: str
    # Whether a retry of the job could not help, so that the job may end with this failure.
    is_final: bool
    # Whether the handler has certainly begun something after it.
    is_saved: bool = False
    # Whether its step has used tries of its own.
    is_spent: bool = False


class Stuck(Exception):
    """The pass has come to a step that has never run, or a parallel branch has failed."""


class Pass:
    def __init__(self, events):
        self.effects = Counter(event.split()[1] for event in events if event.startswith("effect "))
        self.steps, self.reports, self.failures, self.spent = {}, [], [], []
        self.signals, self.begun, self.spawns, self.children = Counter(), 0, {}, []
        self.awaited = self.seen = 0
        # The enclosing steps and parallel branches.
        self.around = []

    def block(self, operations, place, trace):
        for index, operation in enumerate(operations):
            self.begun += operation["do"] in ("step", "sleep", "signal", "spawn", "children")
            getattr(self, f"do_{operation['do']}")(operation, f"{place}.{index}", trace)
        return trace

    def inside(self, kind, operations, place):
        self.around.append((kind, place))
        try:
            return self.block(operations, place, [])
        finally:
            self.around.pop()

    def do_step(self, step, here, trace):
        self.steps[here] = step | {"is_plain": not self.around and not step["body"]}
        try:
            inner = self.inside("step", step["body"], here)
            nth = self.effects[here]
            if not nth:
                raise Stuck(f"the step at {here} has never run")
            if (outcome := outcome_of(step, nth)) != "ok":
                raise Failure(outcome, f"declined {here}@{nth}", is_final=outcome == "business")
        except Failure as failure:
            if "tries" in step:
                failure.is_final = failure.is_spent = True
                self.spent.append(here)
            raise
        trace += [*inner, f"{here}@{nth}"]

    def do_try(self, operation, here, trace):
        try:
            self.block(operation["body"], here, trace)
        except Failure as failure:
            trace.append(f"{failure.kind} {failure.message}")
            begun = self.begun
            self.block(operation["fallback"], f"{here}c", trace)
            if operation["rethrow"]:
                failure.is_saved |= self.begun > begun
                # Another branch may begin something while this one reports.
                is_overtaken = operation["fallback"] and any(kind == "branch" for kind, _ in self.around)
                failure.is_final |= failure.is_saved or bool(is_overtaken)
                raise

    def do_loop(self, loop, here, trace):
        for turn in range(loop["times"]):
            self.block(loop["body"], f"{here}t{turn}", trace)

    def do_if(self, choice, here, trace):
        side = "then" if trace and trace[-1].endswith("@1") else "else"
        self.block(choice[side], f"{here}{side}", trace)

    def do_parallel(self, fork, here, trace):
        stuck = None
        for side in SIDES:
            try:
                trace += self.inside("branch", fork[side], f"{here}{side}")
            except Failure as failure:
                self.failures.append(failure)
                stuck = Stuck(failure.message)
            except Stuck as error:
                stuck = error
        if stuck:
            raise stuck

    def do_sleep(self, *_):
        pass

    def do_signal(self, wait, _, trace):
        self.signals[wait["signal"]] += wait["signal"].startswith("go")
        trace.append(f"{wait['signal']}@{self.signals[wait['signal']]}")

    def do_spawn(self, spawn, here, _):
        self.spawns[here] = len(spawn["numbers"])
        self.children += spawn["numbers"]

    def do_children(self, wait, _, trace):
        self.awaited = len(self.children)
        if wait["look"]:
            self.seen = self.awaited
            trace.append(f"failed@{sum(number < 0 for number in self.children)}")

    def do_report(self, _, here, __):
        if not self.around:
            self.reports.append(here)

    def play(self, program):
        """Returns the trace, or None after it has listed the failures that can end the job."""
        try:
            trace = self.block(program, "p", [])
        except Failure as failure:
            self.failures.append(failure)
        except Stuck:
            pass
        else:
            if all(number > 0 for number in self.children[self.seen : self.awaited]):
                return trace
            self.failures.append(Failure("child", "", is_final=True))
        return None


def outcome_of(step, nth):
    return step["outcomes"][nth - 1] if nth <= len(step["outcomes"]) else "ok"


def walk(operations):
    for operation in operations:
        yield operation
        for part in ("body", "fallback", "then", "else", "left", "right"):
            yield from walk(operation.get(part, ()))


def shared_names(program):
    """The names that steps have on both sides of a fork."""
    names = set()
    for fork in walk(program):
        sides = [{each["name"] for each in walk(fork.get(side, ())) if each["do"] == "step"} for side in SIDES]
        names |= sides[0] & sides[1]
    return names


def judge(job, events, children, log):
    """`children` is the number of the job's children. `log` is None if the language has no log."""
    model = Pass(events)
    trace = model.play(job.payload["program"])
    entered = {event[3:].removesuffix(":inside") for event in events if event.endswith(":inside")}
    assert entered <= model.steps.keys(), f"steps ran off the path: {sorted(entered - model.steps.keys())}"
    judge_repeats(model, events)
    # A job that has failed may not have come to all of its spawns.
    made = [count for here, count in model.spawns.items() if job.state == "succeeded" or f"at {here}:after" in events]
    assert sum(made) <= children <= len(model.children), f"the job has {children} children, not {sum(made)}"
    if job.state != "succeeded":
        judge_failure(model, job, events)
        return
    assert job.output == trace, f"the result is {job.output}, not {trace or model.failures}"
    if log is not None:
        # A run that fails or is stopped may have logged beyond its last saved entry.
        outcomes = [outcome_of(model.steps[at], nth + 1) for at, runs in model.effects.items() for nth in range(runs)]
        setbacks = events.count("stopped") + len(outcomes) - outcomes.count("ok")
        for here in model.reports:
            times = log.splitlines().count(f"report {here}")
            assert 1 <= times <= 1 + setbacks, f"the report at {here} is in the log {times} times"


def judge_repeats(model, events):
    for here, step in model.steps.items():
        if f"at {here}:after" in events:
            later = events[events.index(f"at {here}:after") :]
            assert f"at {here}:inside" not in later, f"the step at {here} ran again after it had returned"
        # Only an interruption can take the outcome of such a step away.
        if step["is_plain"] and model.effects[here]:
            earlier = [outcome_of(step, nth) for nth in range(1, model.effects[here])]
            stops, tries = events.count("stopped"), step.get("tries")
            assert len(earlier) - earlier.count("system") <= stops, f"the step at {here} was repeated after {earlier}"
            if tries:
                assert len(earlier) < tries + stops, f"the step at {here} ran more than {tries} times"
                has_given_up = outcome_of(step, model.effects[here]) == "system"
                assert not has_given_up or len(earlier) + 1 >= tries, f"the step at {here} had tries left"


def judge_failure(model, job, events):
    assert job.state == "failed", f"the job is {job.state}"
    code, message = job.failure.code, job.failure.message
    if code == "step-name-clash":
        assert any(f'"{name}"' in message for name in shared_names(job.payload["program"])), message
        return
    if code == "child-failed":
        assert any(failure.kind == "child" for failure in model.failures), message
        return
    named = next((failure for failure in model.failures if re.search(f"{failure.message}\\b", message)), None)
    if named and named.kind != "child" and named.is_final:
        assert job.failure.kind == named.kind, f"the failure is a {job.failure.kind} exception"
        if named.is_saved and named.kind == "system" and not named.is_spent:
            assert re.search("max_?attempts", message, re.IGNORECASE), f"no remedy is named: {message}"
        return
    # A retry of the job would call a step once more that has used its tries, so any failure of that run is final.
    last_run = events[len(events) - events[::-1].index("run") :]
    has_spent = any(f"at {here}:inside" in last_run for here in model.spent)
    assert has_spent and (named or "interrupted" in message), f"the job has failed without need: {message}"
