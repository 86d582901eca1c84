"""A replay takes the path that the first run took."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

import acta
from deploys import HOUR, failing, forms, result
from support import TIMEOUT
from support.proxy import Proxy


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
