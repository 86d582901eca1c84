"""The test kit spends no real time on a wait whose task the handler follows without awaiting it."""

import asyncio
from functools import partial

import pytest
from test_due_waits import through_a_queue, through_an_event, through_done, under_wait_for

import acta
from acta._testing import followed_waits
from deploys import DAY

# It turns a hang into a failure.
TIMEOUT = 10


@pytest.mark.parametrize("follow", [through_a_queue, through_an_event, partial(through_an_event, start=under_wait_for)])
def test_a_followed_sleep_is_skipped(app, follow):
    async def handler(item):
        await follow(item.aio.sleep(30 * DAY, step="month"))
        return app.hours(item)

    app.start(handler, timeout=TIMEOUT)
    app.driver.skip(29 * DAY)
    assert app.job.state == "scheduled"
    assert app.finish() == 720


def test_a_test_can_send_the_signal_that_a_step_follows(app):
    async def handler(item):
        async def forward():
            results.put_nowait(await item.aio.wait_signal("go", step="go"))

        results = asyncio.Queue()
        return (await asyncio.gather(forward(), item.aio.step("follow", results.get)))[1]

    app.start(handler, timeout=TIMEOUT)
    app.signal("go", "payload")
    assert app.job.output == "payload"


def test_an_async_test_skips_the_followed_sleeps_of_a_batch(app):
    async def handler(items):
        await asyncio.gather(*(through_an_event(item.aio.sleep(DAY, step="day")) for item in items))

    worker = acta.Worker(app.queue)
    worker.batch_handler("main", size=2)(handler)
    jobs = [app.queue.enqueue(name="main", timeout=TIMEOUT) for _ in range(2)]
    asyncio.run(app.server.driver(worker).skip_async(DAY))
    assert [app.client.job(job.id).state for job in jobs] == ["succeeded"] * 2


@pytest.mark.parametrize("is_shared", [True, False])
def test_a_handler_that_something_else_will_wake_is_left_alone(app, is_shared):
    async def handler(item):
        async def set_after(work, event):
            await work
            event.set()

        finished = asyncio.Event()
        late = finished if is_shared else asyncio.Event()
        tasks = [asyncio.create_task(set_after(item.aio.sleep(DAY, step="deadline"), late))]
        if is_shared:
            tasks.append(asyncio.create_task(set_after(asyncio.sleep(0.3), finished)))
        else:
            asyncio.get_running_loop().call_later(0.3, finished.set)
        await finished.wait()

    app.start(handler, timeout=TIMEOUT)
    assert app.job.state == "succeeded"


def test_a_polled_wait_fails_with_advice(app, monkeypatch):
    async def handler(item):
        await through_done(item.aio.sleep(DAY, step="day"))

    monkeypatch.setattr(followed_waits, "PATIENCE", 0.2)
    with pytest.raises(acta.ActaError, match="cannot skip time while a handler runs"):
        app.start(handler, timeout=TIMEOUT)


def test_a_slow_step_beside_a_wait_is_left_alone(app, monkeypatch):
    async def handler(item):
        await asyncio.gather(item.aio.sleep(DAY, step="day"), item.aio.step("slow", lambda: asyncio.sleep(0.5)))

    monkeypatch.setattr(followed_waits, "PATIENCE", 0.2)
    app.start(handler, timeout=TIMEOUT)
    assert "slow" in app.steps
