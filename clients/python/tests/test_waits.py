"""Waits keep their identity when the handler changes between the runs of a job."""

import asyncio
import hashlib
import itertools
import random
from contextlib import closing, suppress
from unittest.mock import ANY

import pytest

import acta
from deploys import DAY, HOUR
from support.proxy import Proxy

CHILD = {"name": "child"}


def sleeps(*days):
    """Each sleep follows a step of its own."""

    def handler(item):
        for length in days:
            item.step(f"before {length}", int)
            item.sleep(length * DAY, step=f"{length} days")

    return handler


def test_the_saved_steps_are_those_of_the_other_languages(app):
    long_name = "ü" * 33

    def handler(item):
        item.patched("v2")
        item.sleep(HOUR, step=long_name)
        item.spawn("none", [])
        item.spawn("none", [])
        item.wait_for_children(step="all")
        item.step("outer", lambda: item.wait_signal("go", step="inner"))
        item.wait_signal("go", step="last")

    app.start(handler)
    for _ in range(2):
        app.signal("go")
    app.finish()
    assert app.steps == {
        "acta.patch:v2": True,
        f"acta.wait:sleep:1:{hashlib.sha256(long_name.encode()).hexdigest()[:32]}": ANY,
        "acta.spawn:none": ANY,
        "acta.spawn:acta.again:2:none": ANY,
        "acta.wait:seen:0": True,
        "acta.wait:children:1:all": 0,
        "acta.wait:inner:acta.wait:until:1:go:inner in outer": "acta.wait:until:1:go:inner in outer",
        "acta.wait:outer:acta.wait:until:1:go:inner in outer": ["outer"],
        "acta.wait:until:1:go:inner in outer": None,
        "acta.wait:end:1:go:inner in outer": ANY,
        "outer": None,
        "acta.wait:until:1:go:last": None,
        "acta.wait:end:1:go:last": ANY,
        **{f"wait:{number}": {"signal": "go", "payload": None} for number in (1, 2)},
    }
    assert [app.steps[f"acta.wait:end:1:go:{name}"]["step"] for name in ("inner in outer", "last")] == [
        "wait:1",
        "wait:2",
    ]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(("wait", "arguments"), [("sleep", [60]), ("wait_signal", ["go"]), ("wait_for_children", [])])
def test_a_wait_without_a_name_shows_the_fix(app, is_async, wait, arguments):
    with pytest.raises(TypeError, match=rf'as in `item.*\.{wait}\(.*step=".*keep their deadlines and signals'):
        app.start(lambda item: getattr(item.aio if is_async else item, wait)(*arguments))


@pytest.mark.parametrize(("after", "days"), [((30,), 31), ((2, 1, 30), 33), ((30, 1), 31)])
def test_a_named_sleep_keeps_its_deadline_across_a_deploy(app, after, days):
    app.start(sleeps(1, 30))
    app.driver.skip(2 * DAY)
    app.deploy(sleeps(*after))
    app.finish()
    assert app.hours() == days * 24


def test_the_saved_deadline_of_a_named_sleep_stands(app):
    app.start(lambda item: item.sleep(DAY, step="trial"))
    app.deploy(lambda item: item.sleep(30 * DAY, step="trial"))
    app.finish()
    assert app.hours() == 24


def test_a_wait_in_a_loop_is_new_in_each_turn(app):
    app.start(lambda item: [item.sleep(DAY, step="turn") or item.wait_signal("go", step="turn") for _ in range(3)])
    for number in range(3):
        app.signal("go", number)
    assert (app.finish(), app.hours()) == ([0, 1, 2], 72)


def test_a_duration_may_be_computed_from_a_date_that_later_passes(app):
    def handler(item):
        item.sleep(app.began + DAY - app.driver.now, step="nap")
        item.sleep(DAY, step="more")

    app.start(handler)
    app.finish()
    assert app.hours() == 48


def test_a_duration_that_differs_in_each_run_is_slept_once(app):
    lengths = itertools.count(1)
    app.start(lambda item: item.sleep(next(lengths) * DAY, step="pause"))
    app.finish()
    assert app.hours() == 24


def test_changed_code_that_computes_its_duration_keeps_the_saved_deadline(app):
    app.start(lambda item: item.sleep(DAY, step="pause"))
    app.deploy(lambda item: item.sleep(item.fence * DAY, step="pause"))
    app.finish()
    assert app.hours() == 24


def test_unchanged_code_keeps_its_deadline_when_it_computes_another_duration_that_then_stays_the_same(app):
    app.start(lambda item: item.sleep(DAY if item.fence == 1 else 7 * DAY, step="pause"))
    app.finish()
    assert app.hours() == 24


def test_changed_code_does_not_shorten_a_sleep(app):
    app.enqueue()
    until = app.time(4 * DAY)
    slot = {"ms": 4 * 86_400_000, "after": None, "inside": None, "until": until}
    app.run_as_released({"sleep:1": until, "acta.wait:slot:1:0": slot}, {"outcome": "release"})
    app.deploy(lambda item: item.sleep(HOUR, step="pause"))
    app.finish()
    assert app.hours() == 96


def test_sleeps_inside_steps_do_not_shift_the_others(app):
    def handler(item):
        for name in ("first", "second"):
            item.step(name, lambda: item.sleep(DAY, step="pause"))
        item.sleep(DAY, step="pause")

    app.start(handler)
    app.finish()
    assert app.hours() == 72


def test_signal_waits_inside_steps_do_not_shift_the_others(app):
    def handler(item):
        answers = [item.step(name, lambda: item.wait_signal("answer", step="approval")) for name in ("ada", "bob")]
        return [*answers, item.wait_signal("answer", step="approval")]

    app.start(handler)
    for answer in ("yes", "no", "maybe"):
        assert app.job.state == "waiting"
        app.signal("answer", answer)
    assert app.job.output == ["yes", "no", "maybe"]


def test_one_signal_does_not_pass_two_named_approvals(app):
    def approvals(*names):
        return lambda item: {name: item.wait_signal("approve", step=name) for name in names}

    app.start(approvals("manager", "finance"))
    app.signal("approve", 1)
    app.deploy(approvals("legal", "finance", "manager"))
    app.signal("approve", 2)
    assert app.job.state == "waiting"
    app.signal("approve", 3)
    assert app.job.output == {"manager": 1, "legal": 2, "finance": 3}


def test_waits_for_different_signals_may_change_places(app):
    app.start(lambda item: [item.wait_signal("a", step="answer"), item.wait_signal("b", step="answer")])
    app.signal("a", 1)
    app.deploy(lambda item: [item.wait_signal("b", step="answer"), item.wait_signal("a", step="answer")])
    app.signal("b", 2)
    assert app.job.output == [2, 1]


def test_a_timeout_counts_from_the_first_run_and_belongs_to_its_wait(app):
    def wait(item, step):
        with pytest.raises(TimeoutError):
            item.wait_signal("go", 2 * DAY, step=step)

    app.start(lambda item: wait(item, "old"))
    app.deploy(lambda item: wait(item, "new"))
    app.finish()
    assert app.hours() == 96


def test_a_wait_for_children_covers_a_spawn_that_a_deploy_puts_before_it(app):
    def spawns(*names):
        def handler(item):
            for name in names:
                item.spawn(name, [CHILD])
            return item.wait_for_children(step="all").counts.succeeded

        return handler

    app.start(spawns("a"))
    app.deploy(spawns("a", "b"))
    app.finish_children(1)
    assert app.job.state == "waiting"
    app.finish_children(1)
    assert app.job.output == 2


def test_run_now_ends_one_sleep(app):
    app.start(sleeps(30, 2))
    app.driver.skip(DAY)
    app.server.run("jobs", "run-now", app.id)
    app.finish()
    assert app.hours() == 72


def test_a_job_that_the_released_client_put_to_sleep_wakes_on_time(app):
    app.enqueue()
    steps = {"before 1": 0, "sleep:1": app.time(-HOUR), "before 30": 0, "sleep:2": app.time(10 * DAY)}
    app.run_as_released(steps, {"outcome": "snooze", "until": app.time(DAY)})
    app.deploy(sleeps(1, 30, 2))
    app.finish()
    assert app.hours() == 12 * 24


def test_run_now_ends_a_sleep_of_the_released_client(app):
    app.enqueue()
    app.run_as_released({"sleep:1": app.time(DAY)}, {"outcome": "snooze", "until": app.time(DAY)})
    app.server.run("jobs", "run-now", app.id)
    app.deploy(lambda item: item.sleep(DAY, step="pause"))
    assert app.job.state == "succeeded"


def test_the_signals_and_timeouts_of_the_released_client_reach_their_waits(app):
    def handler(item):
        first = item.wait_signal("go", step="answer")
        with suppress(TimeoutError):
            return item.wait_signal("go", DAY, step="answer")
        return [first, item.wait_signal("go", step="answer")]

    app.start_as_released({}, {"outcome": "wait", "signal": "go"})
    app.client.signal(app.id, "go", 1)
    app.run_as_released({}, {"outcome": "wait", "signal": "go", "until": app.time(DAY)})
    app.deploy(handler)
    app.driver.skip(DAY + HOUR)
    app.signal("go", 2)
    assert app.job.output == [1, 2]


def timed_wait(item, step="timed"):
    with suppress(TimeoutError):
        return item.wait_signal("ok", HOUR, step=step)


def time_out_as_released(app):
    app.run_as_released({}, {"outcome": "wait", "signal": "ok", "until": app.time(HOUR)})
    app.server.driver().skip(2 * HOUR)


def test_a_wait_without_a_timeout_takes_none_from_the_log(app):
    app.enqueue()
    time_out_as_released(app)
    app.deploy(lambda item: item.wait_signal("ok", step="answer"))
    assert app.job.state == "waiting"


PAUSES = {
    "sleep": lambda item: item.sleep(DAY, step="pause"),
    "signal": lambda item: item.wait_signal("go", step="answer"),
    "in a step": lambda item: item.step("outer", lambda: [item.step("inner", int), item.sleep(DAY, step="pause")]),
    "spawn in a step": lambda item: [
        item.step("outer", lambda: item.spawn("s", []).ids),
        item.sleep(DAY, step="pause"),
    ],
}


@pytest.mark.parametrize("pause", PAUSES)
def test_patched_tells_the_jobs_that_went_past_its_place(app, pause):
    def new(item):
        before = item.patched("before")
        PAUSES[pause](item)
        after = item.patched("after")
        item.sleep(DAY, step="end")
        return [before, after, item.patched("before")]

    app.start(PAUSES[pause])
    old_job = app.id
    app.start(new)
    for job_id, expected in ((old_job, [False, True, False]), (app.id, [True, True, True])):
        if app.client.job(job_id).state != "succeeded":
            app.client.signal(job_id, "go")
        assert app.driver.finish(job_id).output == expected


def test_patched_knows_the_signal_waits_of_the_released_client(app):
    app.start_as_released({}, {"outcome": "wait", "signal": "go"})
    app.client.signal(app.id, "go")
    app.deploy(lambda item: [item.patched("before"), item.wait_signal("go", step="answer"), item.patched("after")])
    assert app.job.output == [False, None, True]


def in_a_child_process(item):
    item.sleep(random.uniform(0.01, 0.05), step="nap")
    return [item.patched("v2"), item.wait_signal("go", step="approval")]


def test_an_isolated_handler_waits(client, queue):
    job, worker = queue.enqueue(), acta.Worker(queue, isolation=True)
    worker.handler(in_a_child_process)
    client.signal(job.id, "go", 1)
    while client.job(job.id).state != "succeeded":
        assert client.job(job.id).failure is None
        worker.run(wait=0.2)
    assert client.result(job.id) == [True, 1]


def test_a_step_after_a_timeout_makes_a_job_old_although_its_run_has_failed(app):
    def handler(item):
        try:
            item.wait_signal("paid", 0, step="payment")
        except TimeoutError:
            is_new = item.fence > 2 and item.patched("v2")
            item.step("remind", int)
            return [is_new, 1 / (item.fence - 2)][0]

    app.enqueue(max_attempts=2, backoff="none")
    app.deploy(handler, raise_errors=False)
    assert app.finish() is False


async def votes(item):
    await asyncio.gather(*(item.aio.wait_signal("f" * 32, step=str(number)) for number in range(10)))


def polls(item):
    for _ in range(10):
        item.wait_for_children(step="none")
        item.sleep(0, step="pause")
        item.wait_signal("f" * 32, step="next")


@pytest.mark.parametrize(("handler", "questions"), [(votes, 20), (polls, 40)])
def test_a_replay_asks_about_no_wait_again(client, queue, server, handler, questions):
    job, asked = queue.enqueue(), []
    with closing(Proxy(server.url)) as proxy, acta.Client(proxy.url) as counted:
        proxy.drops = lambda exchange: asked.append(exchange.operation)
        worker = acta.Worker(counted.queue(queue.name))
        worker.handler(handler)
        worker.run(wait=0)
        for _ in range(10):
            client.signal(job.id, "f" * 32)
            worker.run(wait=0)
    assert (client.job(job.id).state, asked.count("waits")) == ("succeeded", questions)


@pytest.mark.parametrize(
    "wait", [acta.Item.sleep, lambda item, length, step: item.wait_signal("go", length, step=step)]
)
def test_a_negative_duration_of_a_new_wait_is_refused_in_a_later_run(app, wait):
    app.start(lambda item: [item.sleep(HOUR, step="first"), wait(item, -5, step="second")])
    with pytest.raises(ValueError, match="non-negative"):
        app.finish()
