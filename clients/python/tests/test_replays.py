"""A replay takes the path that the first run took."""

import asyncio
import base64
import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from unittest.mock import Mock

import pytest

import acta
from deploys import DAY, HOUR, forms, result
from support import TIMEOUT
from support.proxy import Proxy

needs_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")


class Declined(Exception):
    pass


def failing(times=1):
    return Mock(side_effect=itertools.chain((Declined("no funds") for _ in range(times)), itertools.repeat("paid")))


@forms
def test_each_call_is_a_new_step(app, form):
    async def handler(item):
        paid = [await form.step(item, "pay", lambda name=name: calls.append(name) or name) for name in "abc"]
        inner = await form.step(item, "outer", lambda: item.step("pay", lambda: "d"))
        await form.sleep(item)
        return [*paid, inner, await form.step(item, "pay", lambda: "e")]

    calls = []
    assert (app.play(form.handler(handler)).output, calls) == (list("abcde"), list("abc"))
    assert {"pay", "acta.again:3:pay", "acta.again:5:pay"} <= {name.removeprefix("acta.await:") for name in app.steps}


def test_each_call_is_a_new_spawn_also_if_it_is_divided(app):
    other = acta.Worker(app.client.queue("plain/other")).task(name="child")(lambda: None)

    def handler(item):
        lists = [[{"name": "child"}, other.item()], [{"name": "child"}], [other.item(), {"name": "child"}]]
        inner = item.step("outer", lambda: item.spawn("add", lists[0], detached=True).ids)
        runs.append([inner, *(item.spawn("add", items, detached=True).ids for items in lists)])
        item.sleep(HOUR, step="pause")

    runs = []
    assert app.play(handler).state == "succeeded"
    assert runs[0] == runs[1] and len({job_id for ids in runs[0] for job_id in ids}) == 7


@forms
def test_a_caught_failure_is_replayed(app, form):
    async def handler(item):
        try:
            way = await form.step(item, "card", card)
        except Declined as error:
            way = await form.step(item, "invoice", lambda reason=str(error): reason)
        await form.sleep(item)
        return way

    card = failing()
    assert (app.play(form.handler(handler)).output, card.call_count) == ("no funds", 1)


@pytest.mark.parametrize("going_on", ["wait", "patch", "spawn", "same name"])
def test_a_failure_is_saved_before_anything_after_it(app, going_on):
    def handler(item):
        with suppress(Declined):
            item.step("card", card)
        match going_on:
            case "wait":
                item.sleep(0, step="pause")
            case "patch":
                item.patched("v2")
            case "spawn":
                item.spawn("none", [])
            case _:
                item.step("card", int)
        return 1 / (item.fence - 1)

    card = failing()
    assert (app.play(handler, max_attempts=2).state, card.call_count) == ("succeeded", 1)


@forms
def test_an_uncaught_failure_retries_the_job_and_names_its_step(app, form):
    async def handler(item):
        await form.step(item, "pay", int)
        item.log("this does not count as going on")
        try:
            return await form.step(item, "pay", card)
        finally:
            item.progress("nor does this")

    card = failing(2)
    job = app.play(form.handler(handler), max_attempts=2)
    assert (job.state, job.failure.step, job.failure.code, card.call_count) == ("failed", "pay#2", "Declined", 2)
    assert app.client.restart(app.id) == []
    assert app.finish() == "paid"


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_saved_failure_that_ends_a_run_is_not_retried(app, is_wrapped):
    def handler(item):
        try:
            item.step("card", failing())
        except Declined as error:
            item.step("refund", int)
            if is_wrapped:
                raise RuntimeError("gave up") from error
            raise

    job = app.play(handler, max_attempts=5)
    assert (job.state, job.raw["fence"], job.failure.step) == ("failed", 1, "card")
    assert "max_attempts" in job.failure.message


def test_another_failure_while_handling_a_saved_one_is_retried(app):
    def handler(item):
        try:
            item.step("card", card)
        except Declined:
            return item.step("invoice", invoice)

    card, invoice = failing(), failing()
    assert (app.play(handler, max_attempts=2).output, card.call_count, invoice.call_count) == ("paid", 1, 2)


def test_a_failure_inside_a_step_is_covered_by_the_steps_outcome(app):
    def handler(item):
        def outer():
            with suppress(Declined):
                item.step("card", failing())

        item.step("outer", outer)
        item.sleep(HOUR, step="pause")

    app.play(handler)
    assert not [name for name in app.steps if "failed" in name]


def test_a_job_that_holds_its_limit_repeats_the_step(app):
    def handler(item):
        try:
            return item.step("call", call)
        except Declined:
            item.hold_limit(HOUR)

    call = failing()
    assert app.play(handler).output == "paid"


def test_a_caught_error_of_a_spawn_is_replayed(app):
    def handler(item):
        try:
            item.spawn("add", [{"after": "unknown"}] if item.fence == 1 else [])
        except acta.ApiError as error:
            item.sleep(HOUR, step="pause")
            return error.field

    assert app.play(handler).output == "items[0].after"


def test_a_result_that_cannot_be_saved_ends_the_job_even_if_that_is_caught(app):
    def handler(item):
        with suppress(Exception):
            item.step("card", object)
        with suppress(Exception):
            item.step("invoice", pytest.fail)

    assert "the step 'card' cannot be saved" in app.play(handler, max_attempts=3).failure.message


def test_a_saved_failure_is_encrypted(app):
    def handler(item):
        try:
            item.step("card", failing())
        except Declined as error:
            item.sleep(HOUR, step="pause")
            return str(error)

    with acta.Client(app.server.url, middleware=[acta.Encryption(base64.b64encode(b"k" * 32).decode())]) as keyed:
        app.queue = keyed.queue(app.queue.name)
        assert app.play(handler).output == "no funds"
    assert list(app.steps["acta.wait:failed:card"]) == ["acta.encrypted"]


async def in_a_task_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


async def with_a_slow_exit(*branches):
    try:
        await asyncio.gather(*branches)
    finally:
        await asyncio.sleep(0.2)


@pytest.mark.parametrize(
    "together", [asyncio.gather, with_a_slow_exit, pytest.param(in_a_task_group, marks=needs_groups)]
)
def test_an_uncaught_failure_retries_the_job_while_other_branches_go_on(app, together):
    async def handler(item):
        async def others():
            for number in range(5):
                await item.aio.step("other", lambda number=number: asyncio.sleep(0.01, number))

        await together(others(), item.aio.step("card", card))

    card = failing()
    assert (app.play(handler, max_attempts=2).state, card.call_count) == ("succeeded", 2)


@pytest.mark.parametrize(
    "together", [asyncio.gather, with_a_slow_exit, pytest.param(in_a_task_group, marks=needs_groups)]
)
def test_an_uncaught_failure_retries_the_job_before_another_branch_has_begun(app, together):
    async def handler(item):
        async def others():
            await item.aio.step("other", int)
            await item.aio.sleep(HOUR, step="pause")

        await together(item.aio.step("card", card), others())

    card = failing()
    assert (app.play(handler, max_attempts=2).state, card.call_count) == ("succeeded", 2)


@pytest.mark.parametrize("is_blocking_call", [False, True])
def test_gather_that_returns_exceptions_has_caught_them(app, is_blocking_call):
    async def pay():
        return card()

    async def handler(item):
        steps = item if is_blocking_call else item.aio
        ends = await asyncio.gather(steps.step("card", lambda: pay()), item.aio.step("b", int), return_exceptions=True)
        await item.aio.sleep(HOUR, step="pause")
        return list(map(repr, ends))

    card = failing()
    assert (app.play(handler).output, card.call_count) == (["Declined('no funds')", "0"], 1)


def test_a_failure_beside_a_pending_wait_is_saved_when_the_run_ends(app):
    async def handler(item):
        async def branch():
            with suppress(Declined):
                await item.aio.step("card", lambda: asyncio.to_thread(card))

        await asyncio.gather(item.aio.sleep(HOUR, step="pause"), branch())

    card = failing()
    assert (app.play(handler).state, card.call_count) == ("succeeded", 1)


CLASH = (
    'two parallel branches run a step named "pay", so a later run could swap their results; '
    'give each branch or turn its own name, such as "pay-1"'
)


def test_parallel_branches_cannot_share_a_name(app):
    async def handler(item):
        await asyncio.gather(*(item.aio.step("pay", int) for _ in range(2)), return_exceptions=True)

    job = app.play(handler, max_attempts=3)
    assert (job.failure.code, job.failure.message, job.raw["fence"]) == ("step-name-clash", CLASH, 1)


def test_threads_cannot_share_a_name(app):
    def handler(item):
        for _ in range(2):
            with ThreadPoolExecutor() as pool:
                pool.submit(item.step, "pay", int)

    assert app.play(handler).failure.message == CLASH


def test_parallel_steps_may_each_have_a_step_of_one_name(app):
    async def handler(item):
        async def branch(name, delay):
            await asyncio.sleep(delay if item.fence == 1 else 0)
            paid = await item.aio.step("pay", lambda: name)
            await item.aio.sleep(HOUR, step="pause")
            return paid

        return await asyncio.gather(
            item.aio.step("a", lambda: branch("a", 0.1)), item.aio.step("b", lambda: branch("b", 0))
        )

    assert app.play(handler).output == ["a", "b"]


def test_branches_that_come_to_one_name_in_different_runs_never_swap(app):
    async def handler(item):
        async def branch(name):
            await item.aio.wait_signal(name, step=name)
            return await item.aio.step("pay", lambda: name)

        return await asyncio.gather(branch("a"), branch("b"))

    app.enqueue()
    app.deploy(handler, raise_errors=False)
    app.signal("b")
    app.signal("a")
    assert app.job.failure.code == "step-name-clash"


def test_a_branch_that_reports_first_cannot_share_a_name_with_one_that_waits(app):
    async def handler(item):
        async def branch(name, delay):
            await delay
            return await item.aio.step("pay", lambda: name)

        async def report():
            for _ in range(3):
                await item.aio.progress("working")

        return await asyncio.gather(branch("a", item.aio.sleep(HOUR, step="nap")), branch("b", report()))

    assert app.play(handler).failure.message == CLASH


@pytest.mark.parametrize("cancels", [False, True])
def test_a_race_between_steps_has_the_same_winner(app, cancels):
    async def handler(item):
        tasks = {
            asyncio.create_task(item.aio.step(name, lambda delay=delay: asyncio.sleep(delay))): name
            for name, delay in (("slow", 0.3), ("fast", 0))
        }
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        winners.append(sorted(tasks[task] for task in done))
        for task in pending if cancels else ():
            task.cancel()
        await item.aio.sleep(HOUR, step="pause")

    winners = []
    assert (app.play(handler).state, winners) == ("succeeded", [["fast"]] * 2)


def test_a_wait_that_has_lost_to_a_step_loses_again(app):
    async def handler(item):
        deadline = asyncio.create_task(item.aio.sleep(HOUR, step="deadline"))
        work = asyncio.create_task(item.aio.step("work", lambda: asyncio.sleep(0.1)))
        await asyncio.wait([deadline, work], return_when=asyncio.FIRST_COMPLETED)
        winners.append((work.done(), deadline.done()))
        deadline.cancel()
        await item.aio.sleep(DAY, step="pause")

    winners = []
    assert (app.play(handler).state, winners) == ("succeeded", [(True, False)] * 2)


RACERS = {
    "step": lambda item: item.aio.step("work", lambda: asyncio.sleep(0.2)),
    "sleep": lambda item: item.aio.sleep(HOUR, step="deadline"),
    "signal": lambda item: item.aio.wait_signal("go", step="go"),
}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("winner", "loser"), [("step", "sleep"), ("signal", "sleep"), ("signal", "step")])
def test_a_race_has_the_same_winner_although_its_loser_goes_on(app, winner, loser, order):
    async def handler(item):
        await item.aio.step("first", lambda: app.client.signal(item.id, "go"))
        tasks = {asyncio.create_task(RACERS[name](item)): name for name in (winner, loser)[::order]}
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        winners.add(tuple(tasks[task] for task in done))
        await item.aio.sleep(DAY, step="pause")

    winners = set()
    assert (app.play(handler).state, winners) == ("succeeded", {(winner,)})


def test_a_wait_that_has_lost_to_a_step_keeps_its_place_before_later_steps(app):
    async def handler(item):
        async def late():
            await item.aio.sleep(HOUR, step="nap")
            ends.append("nap")

        async def others():
            ends.append(await item.aio.step("early", lambda: "early"))
            ends.append(await item.aio.step("slow", slow))

        async def slow():
            await item.aio.wait_signal("go", step="go")
            return "slow"

        runs.append(ends := [])
        await asyncio.gather(late(), others())
        await item.aio.sleep(DAY, step="pause")

    runs = []
    app.start(handler)
    app.driver.skip(2 * HOUR)
    app.signal("go")
    app.finish()
    assert runs[-2:] == [["early", "nap", "slow"]] * 2


def test_a_cancelled_wait_does_not_take_the_signal_of_a_later_one(app):
    async def handler(item):
        for turn in range(3):
            signal = asyncio.create_task(item.aio.wait_signal("go", step="go"))
            nap = asyncio.create_task(item.aio.sleep(HOUR, step="nap"))
            await asyncio.wait([signal, nap], return_when=asyncio.FIRST_COMPLETED)
            if signal.done():
                return [turn, signal.result()]
            signal.cancel()

    app.start(handler)
    app.driver.skip(1.5 * HOUR)
    app.signal("go", "late")
    assert app.job.output == [1, "late"]


def test_a_step_that_the_handler_has_abandoned_is_abandoned_again(app):
    async def handler(item):
        try:
            way = await asyncio.wait_for(item.aio.step("card", lambda: asyncio.sleep(60 * (item.fence == 1))), 0.1)
        except asyncio.TimeoutError:
            way = await item.aio.step("invoice", lambda: "invoiced")
        await item.aio.sleep(HOUR, step="pause")
        return way

    assert app.play(handler).output == "invoiced"


def test_a_run_that_waits_for_an_abandoned_step_fails(app, monkeypatch):
    monkeypatch.setattr("acta._worker.waits.step_replay._ABANDON_PATIENCE", 0)

    async def handler(item):
        with suppress(Exception):
            await asyncio.wait_for(item.aio.step("card", asyncio.Event().wait), 0.05 if item.fence == 1 else None)
        await item.aio.sleep(HOUR, step="pause")

    failure = app.play(handler).failure
    assert failure.code == "step-abandoned" and "`timeout` option" in failure.message


@forms
def test_a_cancel_arrives_with_the_next_saved_step(app, form):
    async def handler(item):
        for number in range(5):
            with suppress(acta.Cancelled):
                await form.step(item, "work", lambda number=number: calls.append(number) or app.client.cancel(item.id))
                calls.append("returned")

    calls = []
    assert (app.play(form.handler(handler)).state, calls, len(app.steps)) == ("cancelled", [0], 1)


def test_a_step_that_has_caught_the_cancel_of_an_inner_one_is_not_saved(app):
    def handler(item):
        def outer():
            with suppress(acta.Cancelled):
                item.step("inner", lambda: app.client.cancel(item.id))

        item.step("outer", outer)

    assert (app.play(handler).state, "inner" in app.steps, "outer" in app.steps) == ("cancelled", True, False)


@forms
@pytest.mark.parametrize("then", ["return", "step", "same wait", "end of its step"])
def test_a_handler_that_catches_its_suspension_still_waits(app, form, then):
    async def handler(item):
        def pause():
            with suppress(BaseException):
                item.sleep(HOUR, step="pause")

        if then == "end of its step":
            await form.step(item, "outer", pause)
        else:
            with suppress(BaseException):
                await form.sleep(item)
        if then == "same wait":
            await form.sleep(item)
        return await form.step(item, "mail", app.hours) if then == "step" else app.hours()

    assert app.play(form.handler(handler)).output == (2 if then == "same wait" else 1)


def test_a_blocking_wait_holds_up_no_other_thread(app):
    def handler(item):
        def work():
            has_left.wait(TIMEOUT)
            return item.step("work", lambda: app.hours(item))

        has_left = threading.Event()
        with ThreadPoolExecutor() as pool:
            other = pool.submit(work)
            try:
                item.sleep(HOUR, step="pause")
            finally:
                has_left.set()
        return other.result()

    assert app.play(handler).output == 0


@forms
def test_a_replay_is_silent(app, form):
    async def handler(item):
        for turn in range(3):
            await result(form.methods(item).log(f"before {turn}"))
            await form.step(item, "turn", lambda turn=turn: item.log(f"inside {turn}"))
            await form.sleep(item)
            await result(form.methods(item).progress(f"turn {turn}"))
            shown.append(app.job.progress_text)

    shown = []
    app.play(form.handler(handler))
    assert app.client.logs(app.id).split("\n")[:-1] == [f"{at} {n}" for n in range(3) for at in ("before", "inside")]
    assert shown[-1] == "turn 2" and [text for text in shown if text] == sorted(filter(None, shown))


def test_signals_that_have_arrived_take_one_run_and_a_request_each(client, queue, server):
    job = queue.enqueue()
    for number in range(30):
        client.signal(job.id, "go", number)
    with closing(Proxy(server.url)) as proxy, acta.Client(proxy.url) as counted:
        worker = acta.Worker(counted.queue(queue.name))
        worker.handler(lambda item: [item.fence, *(item.wait_signal("go", step="next") for _ in range(30))])
        worker.run(wait=0)
    assert (client.result(job.id, 0), len(proxy.seen("waits"))) == ([1, *range(30)], 30)


def test_a_plain_step_costs_one_request(client, queue, server):
    queue.enqueue()
    with closing(Proxy(server.url)) as proxy, acta.Client(proxy.url) as counted:
        worker = acta.Worker(counted.queue(queue.name))
        worker.handler(lambda item: [item.step("pay", int, max_attempts=3, timeout=60) for _ in range(3)])
        worker.run(wait=0)
    assert (len(proxy.seen("steps")), len(proxy.seen("waits"))) == (3, 0)


@pytest.mark.parametrize("look", ["none", "repr", "counts", "results", "in a step", "none in a step"])
def test_a_parent_fails_unless_it_has_looked_at_its_failed_child(app, look):
    def handler(item):
        item.spawn("one", [{"name": "child", "key": "the-child"}])
        if look.endswith("in a step"):
            read = (lambda children: children.counts.failed) if look == "in a step" else repr
            item.step("gather", lambda: read(item.wait_for_children(step="inside")))
            return item.sleep(HOUR, step="pause")
        children = item.wait_for_children(step="all")
        {"repr": lambda: repr(children), "counts": lambda: children.counts, "results": children.results}.get(
            look, int
        )()

    app.enqueue(max_attempts=3)
    app.deploy(handler, raise_errors=False)
    for child in app.queue.items(names=["child"]):
        child.fail("no such file", business=True)
    job = app.driver.finish(app.id)
    if look in ("none", "repr", "none in a step"):
        assert (job.failure.code, job.attempts, child.id in job.failure.message) == ("child-failed", 1, True)
    else:
        assert job.state == "succeeded"


@forms
@pytest.mark.parametrize("looks_at_once", [True, False])
def test_a_wait_for_children_keeps_its_outcomes_after_a_child_is_restarted(app, form, looks_at_once):
    async def listed(results):
        results = list(results) if form.name == "blocking" else [each async for each in results]
        return [(each.id, each.status, each.output, each.failure and each.failure.message) for each in results]

    async def look(item, children):
        lists = [await listed(children.results(status)) for status in (None, "failed", "succeeded")]
        runs.append((children.counts, lists))
        await form.step(item, name := "refund" if children.counts.failed else "bill", lambda: calls.append(name))

    async def handler(item):
        await result(form.methods(item).spawn("all", [{"name": "child"}] * 3))
        children = await result(form.methods(item).wait_for_children(step="children"))
        if looks_at_once:
            await look(item, children)
        await result(form.methods(item).wait_signal("go", timeout=DAY, step="approval"))
        if not looks_at_once:
            await look(item, children)

    runs, calls = [], []
    app.start(form.handler(handler))
    first, second, third = (child.id for child in app.client.children(app.id))
    for child in app.queue.items(names=["child"]):
        child.fail("no stock", business=True) if child.id == second else child.succeed("sent")
    app.driver.run_due()
    app.client.restart(second)
    app.finish_children(1)
    app.signal("go")
    good, bad = [(each, "succeeded", "sent", None) for each in (first, third)], (second, "failed", None, "no stock")
    seen = acta.ChildCounts(succeeded=2, failed=1), [[good[0], bad, good[1]], [bad], good]
    assert (app.job.state, app.client.job(second).state) == ("succeeded", "succeeded")
    assert (calls, runs) == (["refund"], [seen] * (1 + looks_at_once))


def test_a_parent_that_fails_at_once_sees_its_restarted_child(app):
    def handler(item):
        item.spawn("one", [{"name": "child"}])
        if item.wait_for_children(step="children").counts.failed:
            raise acta.BusinessException("a child has failed")

    app.enqueue()
    app.deploy(handler, raise_errors=False)
    for child in app.queue.items(names=["child"]):
        child.fail("no stock", business=True)
    assert app.driver.finish(app.id).state == "failed"
    app.client.restart(child.id)
    app.finish_children(1)
    app.client.restart(app.id)
    assert app.driver.finish(app.id).state == "succeeded"


@pytest.mark.parametrize(
    ("options", "repeats"), [({}, []), ({"keep_steps": False}, ["charge", "ship"]), ({"from_step": "ship"}, ["ship"])]
)
def test_a_restart_names_the_steps_that_it_repeats(app, options, repeats):
    def handler(item):
        for name in ("charge", "ship"):
            item.step(name, lambda name=name: calls.append(name))
        item.step("mail", mail)

    calls, mail = [], failing()
    app.play(handler)
    assert app.client.restart(app.id, **options) == repeats
    app.finish()
    assert calls == ["charge", "ship", *repeats]
