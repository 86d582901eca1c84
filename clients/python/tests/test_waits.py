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


def sleeps(*days, named=False):
    """Each sleep follows a step of its own."""

    def handler(item):
        for length in days:
            item.step(f"before {length}", int)
            item.sleep(length * DAY, step=f"{length} days" if named else None)

    return handler


def test_the_saved_steps_are_those_of_the_other_languages(app):
    long_name = "ü" * 33

    def handler(item):
        item.patched("v2")
        item.sleep(HOUR, step=long_name)
        item.spawn("none", [])
        item.wait_for_children(step="all")
        item.sleep(HOUR)
        item.wait_signal("go")
        item.step("outer", lambda: item.wait_signal("go"))
        item.wait_signal("go", step="last")

    app.start(handler)
    for _ in range(3):
        app.signal("go")
    app.finish()
    assert app.steps == {
        "acta.patch:v2": True,
        f"acta.wait:sleep:1:{hashlib.sha256(long_name.encode()).hexdigest()[:32]}": ANY,
        "acta.spawn:none": ANY,
        "acta.wait:children:1:all": 0,
        "sleep:1": ANY,
        "acta.wait:slot:1:0": {"ms": 3_600_000, "after": "acta.spawn:none", "inside": None, "until": ANY},
        "acta.wait:until:1:go:": None,
        "acta.wait:end:1:go:": {"step": "wait:1", "after": "acta.spawn:none"},
        "acta.wait:next:1:go:": "outer",
        "acta.wait:inner:acta.wait:until:1:go:in outer": "acta.wait:until:1:go:in outer",
        "acta.wait:outer:acta.wait:until:1:go:in outer": ["outer"],
        "acta.wait:until:1:go:in outer": None,
        "acta.wait:end:1:go:in outer": {"step": "wait:2", "after": None},
        "outer": None,
        "acta.wait:until:1:go:last": None,
        "acta.wait:end:1:go:last": {"step": "wait:3", "after": None},
        **{f"wait:{number}": {"signal": "go", "payload": None} for number in (1, 2, 3)},
    }


@pytest.mark.parametrize(("after", "days"), [((30,), 31), ((2, 1, 30), 33), ((30, 1), 31)])
def test_a_named_sleep_keeps_its_deadline_across_a_deploy(app, after, days):
    app.start(sleeps(1, 30, named=True))
    app.driver.skip(2 * DAY)
    app.deploy(sleeps(*after, named=True))
    app.finish()
    assert app.hours() == days * 24


def test_the_saved_deadline_of_a_named_sleep_stands(app):
    app.start(lambda item: item.sleep(DAY, step="trial"))
    app.deploy(lambda item: item.sleep(30 * DAY, step="trial"))
    app.finish()
    assert app.hours() == 24


@pytest.mark.parametrize("step", ["turn", None])
def test_a_wait_in_a_loop_is_new_in_each_turn(app, step):
    app.start(lambda item: [item.sleep(DAY, step=step) or item.wait_signal("go", step=step) for _ in range(3)])
    for number in range(3):
        app.signal("go", number)
    assert (app.finish(), app.hours()) == ([0, 1, 2], 72)


def test_an_unnamed_sleep_does_not_take_the_deadline_of_one_that_was_removed(app):
    app.start(sleeps(1, 30))
    app.deploy(sleeps(30))
    app.finish()
    assert app.hours() == 31 * 24


def test_an_unnamed_sleep_keeps_its_deadline_when_its_line_and_its_duration_change(app):
    app.start(lambda item: item.sleep(DAY))
    app.deploy(lambda item: item.sleep(30 * DAY))
    app.finish()
    assert app.hours() == 24


@pytest.mark.parametrize("step", ["nap", None])
def test_a_duration_may_be_computed_from_a_date_that_later_passes(app, step):
    def handler(item):
        item.sleep(app.began + DAY - app.driver.now, step=step)
        item.sleep(DAY, step="more")

    app.start(handler)
    app.finish()
    assert app.hours() == 48


def test_a_duration_that_differs_in_each_run_is_slept_once(app):
    lengths = itertools.count(1)
    app.start(lambda item: item.sleep(next(lengths) * DAY))
    app.finish()
    assert app.hours() == 24


def test_changed_code_that_computes_its_duration_keeps_the_saved_deadline(app):
    app.start(lambda item: item.sleep(DAY))
    app.deploy(lambda item: item.sleep(item.fence * DAY))
    app.finish()
    assert app.hours() == 24


def test_unchanged_code_keeps_its_deadline_when_it_computes_another_duration_that_then_stays_the_same(app):
    app.start(lambda item: item.sleep(DAY if item.fence == 1 else 7 * DAY))
    app.finish()
    assert app.hours() == 24


def test_changed_code_does_not_shorten_a_sleep(app):
    app.enqueue()
    until = app.time(4 * DAY)
    slot = {"ms": 4 * 86_400_000, "after": None, "inside": None, "until": until}
    app.run_as_released({"sleep:1": until, "acta.wait:slot:1:0": slot}, {"outcome": "release"})
    app.deploy(lambda item: item.sleep(HOUR))
    app.finish()
    assert app.hours() == 96


@pytest.mark.parametrize("step", ["pause", None])
def test_sleeps_inside_steps_do_not_shift_the_others(app, step):
    def handler(item):
        for name in ("first", "second"):
            item.step(name, lambda: item.sleep(DAY, step=step))
        item.sleep(DAY, step=step)

    app.start(handler)
    app.finish()
    assert app.hours() == 72


@pytest.mark.parametrize("step", ["approval", None])
def test_signal_waits_inside_steps_do_not_shift_the_others(app, step):
    def handler(item):
        answers = [item.step(name, lambda: item.wait_signal("answer", step=step)) for name in ("ada", "bob")]
        return [*answers, item.wait_signal("answer", step=step)]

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


def test_unnamed_waits_for_different_signals_may_change_places(app):
    app.start(lambda item: [item.wait_signal("a"), item.wait_signal("b")])
    app.signal("a", 1)
    app.deploy(lambda item: [item.wait_signal("b"), item.wait_signal("a")])
    app.signal("b", 2)
    assert app.job.output == [2, 1]


@pytest.mark.parametrize(
    ("order", "problem"),
    [
        (["ask", "pay", "wait"], 'before the step "pay", and now comes after it'),
        (["wait", "ask", "pay"], 'after the step "ask", which no longer comes before it'),
    ],
)
def test_an_unnamed_signal_wait_that_has_moved_stops_the_job(app, order, problem):
    def in_order(names):
        def handler(item):
            for name in names:
                item.wait_signal("approve") if name == "wait" else item.step(name, int)
            item.sleep(DAY, step="end")

        return handler

    app.start(in_order(["ask", "wait", "pay"]), max_attempts=1)
    app.signal("approve")
    app.deploy(in_order(order), raise_errors=False)
    failure = app.driver.finish(app.id).failure
    assert (failure.kind, failure.code) == ("system", "wait-changed")
    assert f'the unnamed wait for the signal "approve" took its signal {problem}' in failure.message
    assert "patched()" in failure.message


def test_a_timeout_counts_from_the_first_run_and_belongs_to_its_wait(app):
    def wait(item, step):
        with pytest.raises(TimeoutError):
            item.wait_signal("go", 2 * DAY, step=step)

    app.start(lambda item: wait(item, "old"))
    app.deploy(lambda item: wait(item, None))
    app.finish()
    assert app.hours() == 96


@pytest.mark.parametrize("step", ["all", None])
def test_a_wait_for_children_covers_a_spawn_that_a_deploy_puts_before_it(app, step):
    def spawns(*names):
        def handler(item):
            for name in names:
                item.spawn(name, [CHILD])
            return item.wait_for_children(step=step).counts.succeeded

        return handler

    app.start(spawns("a"))
    app.deploy(spawns("a", "b"))
    app.finish_children(1)
    assert app.job.state == "waiting"
    app.finish_children(1)
    assert app.job.output == 2


@pytest.mark.parametrize("named", [True, False])
def test_run_now_ends_one_sleep(app, named):
    app.start(sleeps(30, 2, named=named))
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
    app.deploy(lambda item: item.sleep(DAY))
    assert app.job.state == "succeeded"


def test_the_signals_and_timeouts_of_the_released_client_reach_their_waits(app):
    def handler(item):
        first = item.wait_signal("go")
        with suppress(TimeoutError):
            return item.wait_signal("go", DAY)
        return [first, item.wait_signal("go")]

    app.start_as_released({}, {"outcome": "wait", "signal": "go"})
    app.client.signal(app.id, "go", 1)
    app.run_as_released({}, {"outcome": "wait", "signal": "go", "until": app.time(DAY)})
    app.deploy(handler)
    app.driver.skip(DAY + HOUR)
    app.signal("go", 2)
    assert app.job.output == [1, 2]


def timed_wait(item, step=None):
    with suppress(TimeoutError):
        return item.wait_signal("ok", HOUR, step=step)


def time_out_as_released(app):
    app.run_as_released({}, {"outcome": "wait", "signal": "ok", "until": app.time(HOUR)})
    app.server.driver().skip(2 * HOUR)


def test_a_timeout_that_the_released_client_has_seen_stands_after_a_wait_that_this_client_began(app):
    app.start(lambda item: item.wait_signal("ok"))
    app.client.signal(app.id, "ok", "first")
    time_out_as_released(app)
    app.deploy(lambda item: [item.wait_signal("ok"), timed_wait(item)])
    assert app.job.output == ["first", None]


def test_a_wait_without_a_timeout_takes_none_from_the_log(app):
    app.enqueue()
    time_out_as_released(app)
    app.deploy(lambda item: item.wait_signal("ok"))
    assert app.job.state == "waiting"


def test_a_wait_takes_its_own_timeout_and_leaves_an_older_one_to_no_later_wait(app):
    app.enqueue()
    time_out_as_released(app)
    app.deploy(lambda item: [timed_wait(item, "named"), timed_wait(item)])
    assert (app.finish(), app.hours()) == ([None, None], 4)
    assert app.steps["acta.wait:end:1:ok:named"]["step"] == "wait:2"


PAUSES = {
    "named sleep": lambda item: item.sleep(DAY, step="pause"),
    "sleep": lambda item: item.sleep(DAY),
    "signal": lambda item: item.wait_signal("go"),
    "in a step": lambda item: item.step("outer", lambda: [item.step("inner", int), item.sleep(DAY)]),
    "spawn in a step": lambda item: [item.step("outer", lambda: item.spawn("s", []).ids), item.sleep(DAY)],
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
    app.deploy(lambda item: [item.patched("before"), item.wait_signal("go"), item.patched("after")])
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


def recovers(item):
    try:
        1 / (item.fence - 1)
    except ZeroDivisionError:
        item.step("notify", int)
        raise
    return item.patched("v2")


@pytest.mark.parametrize("isolation", [False, True])
def test_a_step_that_handled_a_failure_does_not_make_a_job_old(client, queue, isolation):
    job, worker = queue.enqueue(max_attempts=2, backoff="none"), acta.Worker(queue, isolation=isolation)
    worker.handler(recovers)
    worker.run(wait=0)
    assert client.result(job.id, 0) is True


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


def test_a_sleep_inside_a_step_is_not_taken_for_a_named_one(app):
    app.start(lambda item: [item.sleep(HOUR, step="in review"), item.step("review", lambda: item.sleep(DAY))])
    app.finish()
    assert app.hours() == 25


async def votes(item):
    await asyncio.gather(*(item.aio.wait_signal("f" * 32, step=str(number)) for number in range(10)))


def polls(item):
    for _ in range(10):
        item.wait_for_children(step="none")
        item.sleep(0)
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


def test_a_negative_unnamed_sleep_is_refused_in_a_later_run_only_if_it_is_new(app):
    def sleep_twice(item):
        item.sleep(HOUR if item.fence == 1 else -5)
        item.step("woken", int)
        item.sleep(-5)

    app.start(sleep_twice)
    with pytest.raises(ValueError, match="non-negative"):
        app.finish()
    assert "woken" in app.steps


@pytest.mark.parametrize("by_date", [False, True])
@pytest.mark.parametrize("is_changed", [False, True])
def test_the_log_warns_if_an_unnamed_sleep_gets_the_deadline_of_a_removed_one(app, by_date, is_changed):
    def version(*lengths):
        return lambda item: [item.sleep(app.began + length if by_date else length) for length in lengths]

    app.start(version(HOUR, 30 * DAY))
    with closing(Proxy(app.server.url)) as proxy, acta.Client(proxy.url) as counted:
        worker = acta.Worker(counted.queue(app.queue.name))
        worker.handler("main")(version(30 * DAY) if is_changed else version(HOUR, 30 * DAY))
        app.server.driver().skip(2 * HOUR)
        worker.run(wait=0)
    # The one question is that of the changed sleep, or else the first of the long one.
    assert proxy.operations.count("waits") == 1
    assert app.client.logs(app.id).count("warning: an unnamed sleep") == is_changed
