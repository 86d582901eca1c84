"""A handler that is interrupted at any point takes the path of one that is not. `ACTA_SEED` repeats a run."""

import json
import os
import random
from itertools import permutations

import pytest
from program_generator import HOUR_MS, REPORT, Generator, attempt, children, loop, parallel, signal, sleep, spawn, step
from program_runner import LANGUAGES, Runner
from stage import IS_LONG, PLAYERS

from support import eventually, run

# Every program is replayed after its own waits and failures. Some are also interrupted, each time at another point.
PROGRAMS, INTERRUPTED_PROGRAMS, KILLED_PROGRAMS = (2000, 400, 100) if IS_LONG else (200, 30, 40)
JOBS_AT_ONCE = 500
SIGNALS = 1000 if IS_LONG else 200
# One of each kind of fault that a replay can have, so that no seed misses them.
CLASSICS = [
    [attempt([step("card", "system")], [step("invoice")]), REPORT, sleep("pause")],
    [loop(3, step("pay"))],
    [step("pay", "system", body=[step("pay")])],
    [attempt([step("ship", "system")], [step("refund")], rethrow=True)],
    [step("model", "system", "system", tries=3, backoffMs=HOUR_MS)],
    [spawn("copy", -1), children("copies", look=False)],
    [parallel([step("a", "system")], [step("b"), step("c"), sleep("pause")])],
    [parallel([signal("left", "go-left"), step("pay")], [sleep("right"), step("pay")]), sleep("pause")],
    [parallel([signal("left", "go-left"), sleep("left"), step("pay")], [loop(3, REPORT), step("pay")]), sleep("pause")],
]
WITH_WAITS_IN_STEPS = [
    [step("outer", body=[spawn("copy", -1), children("copies", look=look)]), sleep("pause")] for look in (True, False)
]

each_language = pytest.mark.parametrize("language", LANGUAGES)


@pytest.fixture
def runner(stage, language):
    return Runner(stage, language)


@pytest.fixture
def rng():
    seed = int(os.environ.get("ACTA_SEED", random.randrange(2**32)))
    print(f"ACTA_SEED={seed}")
    return random.Random(seed)


def points_of(runner, job):
    return sorted({event.removeprefix("at ") for event in runner.events(job) if event.startswith("at ")})


def stops_of(runner, job, rng):
    """Inside a step, an error would be that step's own failure, so the job is only ever taken from its worker."""
    points = points_of(runner, job)
    steps = [point.removesuffix(":inside") for point in points if point.endswith(":inside")]
    for point in points:
        place, moment = point.split(":")
        is_in_step = moment not in ("before", "after") or any(place.startswith(f"{outer}.") for outer in steps)
        for how in ["release"] if is_in_step else rng.sample(["release", "fail"], 2 if IS_LONG else 1):
            yield job.payload | {"stop": {"at": point, "how": how}}


@each_language
def test_an_interrupted_program_takes_the_path_of_an_uninterrupted_one(runner, rng):
    waits_in_steps = runner.language != "typescript"
    programs = [Generator(rng, rng.randint(2, 6), waits_in_steps).program() for _ in range(PROGRAMS)]
    programs += CLASSICS + (WITH_WAITS_IN_STEPS if waits_in_steps else [])
    worker = runner.start_worker()
    ids = runner.add({"program": program} for program in programs)
    runner.run()
    jobs = runner.judge(ids)

    chosen = jobs[:INTERRUPTED_PROGRAMS] + jobs[PROGRAMS:]
    payloads = [payload for job in chosen for payload in stops_of(runner, job, rng)]
    print(f"{len(jobs)} programs, and {len(payloads)} interruptions of {len(chosen)} of them")
    ids = []
    for first in range(0, len(payloads), JOBS_AT_ONCE):
        ids += runner.add(payloads[first : first + JOBS_AT_ONCE])
        runner.run()
    runner.judge(ids)
    worker.terminate()
    worker.wait()

    # One kill interrupts all of these, each at its own point.
    victims = rng.sample(jobs, KILLED_PROGRAMS)
    stops = [{"at": rng.choice(points_of(runner, job)), "how": "kill"} for job in victims]
    ids = runner.add(job.payload | {"stop": stop} for job, stop in zip(victims, stops, strict=True))
    worker = runner.start_worker(concurrency=len(ids) + 4)
    runner.run(until_stopped=True)
    worker.kill()
    worker.wait()
    for stopped in runner.stopped():
        runner.let_go(*stopped)
    runner.start_worker()
    runner.run()
    runner.judge(ids)


def effects_of(runner, job):
    return [event.split()[1] for event in runner.events(job) if event.startswith("effect ")]


@pytest.mark.parametrize("later_steps", [0, 40])
@each_language
def test_no_step_starts_after_a_cancel_during_a_step(stage, runner, later_steps):
    """The lease is so long that no heartbeat brings the news."""
    program = [step("charge"), loop(later_steps, step("mail"))]
    (id,) = runner.add([{"program": program, "stop": {"at": "p.0:unsaved", "how": "pause"}}])
    runner.start_worker()
    (stopped,) = eventually(runner.stopped)
    stage.client.cancel(id)
    runner.let_go(*stopped)
    job = stage.ended(stage.client.job(id))
    assert (job.state, effects_of(runner, job)) == ("cancelled", ["p.0"])


@pytest.mark.parametrize(
    ("options", "repeated"),
    [({}, []), ({"keep_steps": False}, ["p.0", "p.1"]), ({"from_step": "book"}, ["p.1"])],
    ids=["by default", "starting over", "from a step"],
)
@each_language
def test_a_restart_repeats_only_the_steps_that_it_names(stage, runner, options, repeated):
    (id,) = runner.add([{"program": [step("charge"), step("book"), step("mail", "business")]}])
    runner.start_worker()
    assert stage.ended(stage.client.job(id)).raw["exception"]["step"] == "mail"
    names = stage.client.restart(id, **options)
    job = stage.ended(stage.client.job(id))
    assert (job.state, effects_of(runner, job)) == ("succeeded", ["p.0", "p.1", "p.2", *repeated, "p.2"])
    assert list(names) == [{"p.0": "charge", "p.1": "book"}[place] for place in repeated]


@pytest.mark.parametrize("language", ["python"])
def test_the_command_line_names_what_a_restart_repeats_or_why_it_is_refused(stage, runner):
    (id,) = runner.add([{"program": [step("charge"), step("book"), step("mail", "business")]}])
    stage.call("python", "drain")
    restart = *stage.server.command, "jobs", "restart", id
    assert json.loads(run(*restart, "--start-over", "--dry-run"))["repeats"] == ["charge", "book"]
    for refused in "--from-step=unknown", "--payload={}":
        assert run(*restart, refused, "--dry-run", status=2) == ""
    assert json.loads(run(*restart, "--from-step=book"))["repeats"] == ["book"]


@each_language
def test_signals_that_have_arrived_are_taken_in_one_run(stage, runner):
    (id,) = runner.add([{"program": [loop(SIGNALS, signal("next"))]}])
    numbers = range(1, SIGNALS + 1)
    for number in numbers:
        stage.client.signal(id, "go", number)
    runner.start_worker()
    job = stage.ended(stage.client.job(id))
    assert (job.raw["fence"], job.output) == (1, [f"go@{number}" for number in numbers])


@pytest.mark.parametrize(("max_attempts", "state", "effects"), [(2, "succeeded", 64), (1, "failed", 1)])
@each_language
def test_attempts_count_from_the_last_saved_step(stage, runner, max_attempts, state, effects):
    (id,) = runner.add([{"program": [loop(32, step("call", "system"))]}], max_attempts)
    runner.start_worker()
    job = stage.ended(stage.client.job(id))
    assert (job.state, len(effects_of(runner, job))) == (state, effects)


@pytest.mark.parametrize(("language", "other"), list(permutations(PLAYERS, 2)))
def test_another_language_replays_a_saved_failure_or_says_that_it_cannot(stage, runner, language, other):
    programs = [[attempt([step("card", kind)], [step("invoice")]), sleep("pause")] for kind in ("business", "system")]
    ids = runner.add({"program": program} for program in programs)
    stage.call(language, "drain")
    runner.end_waits()
    stage.call(other, "drain")
    business, system = map(stage.client.job, ids)
    assert business.output == ["business declined p.0.0@1", "p.0c.0@1"]
    assert effects_of(runner, system) == ["p.0.0", "p.0c.0"]
    # Rust's errors have no class, and the other interpreters catch only their own.
    cause = "declined p.0.0@1" if language == "rust" else "unknown-error-class"
    assert cause in (system.failure.code, system.failure.message[: len(cause)])


@pytest.mark.parametrize(("language", "other"), [("python", "typescript"), ("rust", "python"), ("python", "rust")])
def test_another_language_knows_whether_a_step_has_looked_at_its_children(stage, runner, language, other):
    ids = runner.add({"program": program} for program in WITH_WAITS_IN_STEPS)
    stage.call(language, "drain")
    runner.end_waits()
    stage.call(other, "drain")
    looking, blind = map(stage.client.job, ids)
    assert (looking.state, blind.failure.code) == ("succeeded", "child-failed")
