"""A step's failure is replayed if the handler has gone on from it, and otherwise retries the job."""

import asyncio
import base64
import sys
from contextlib import suppress

import pytest

import acta
from deploys import HOUR, Declined, failing, forms

needs_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")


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
