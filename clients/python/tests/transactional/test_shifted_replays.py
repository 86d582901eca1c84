"""The call after a rollback may be a repeat, or a loop's next turn. A replay must not write twice for the latter."""

from contextlib import suppress

import pytest

from shops import Rollback, blocking_and_async, on_every_driver, raising, result
from support import eventually


async def pay(shop, item, is_lost=False, name="pay", **options):
    with suppress(Rollback):
        async with shop.transaction() as connection:
            await shop.step(item, connection, name, **options)
            if is_lost:
                raise Rollback


def assert_doubted(job):
    assert (job.state, job.attempts, job.failure and job.failure.code) == ("failed", 1, "uncommitted")
    assert 'the step "pay" was called again after its transaction was rolled back' in job.failure.message


def notes(client, job):
    steps = client._http.request("GET", f"/jobs/{job.id}/steps")["items"]
    return [step["name"] for step in steps if step["name"].startswith("acta.wait:undone:")]


@on_every_driver
def test_a_replay_does_not_shift_a_loop_that_skipped_a_rollback(shop, finish):
    async def scenario(item):
        for person in ("ann", "bob", "cy"):
            with suppress(Exception):
                await pay(shop, item, is_lost=person == "ann" and item.fence == 1)
        await shop.sleep(item, 0.2)

    assert_doubted(finish(scenario, max_attempts=3))
    assert shop.writes == ["pay"] * 2


@blocking_and_async
@pytest.mark.parametrize("fails", [False, True])
def test_a_replay_does_not_shift_a_loop_that_waits_in_each_turn(shop, finish, fails):
    async def scenario(item):
        for person in ("ann", "bob", "cy"):
            is_lost = person == "ann" and item.fence == 1
            await pay(shop, item, is_lost, then=raising(Rollback()) if fails and not is_lost else None)
            if not is_lost:
                await shop.sleep(item, 0.2)

    assert_doubted(finish(scenario, max_attempts=3))
    assert shop.calls == ["pay"] * 2


@blocking_and_async
@pytest.mark.parametrize("kind", ["step", "spawn"])
def test_a_shifted_replay_does_not_run_a_call_that_the_first_run_passed_over(shop, finish, kind):
    async def scenario(item):
        for person in ("ann", "bob"):
            await pay(shop, item, is_lost := person == "ann" and item.fence == 1)
            if not is_lost:
                await result(getattr(shop.methods(item), kind)(f"mail-{person}", int if kind == "step" else []))
                mailed.append(person)
        await shop.sleep(item, 0.2)

    mailed = []
    assert_doubted(finish(scenario, max_attempts=3))
    assert mailed == ["bob"]


@blocking_and_async
@pytest.mark.parametrize("name", ["pay", "ship"])
def test_only_its_own_name_is_doubted_when_a_later_call_resumes(shop, finish, name):
    async def scenario(item):
        if item.fence == 1:
            await pay(shop, item, is_lost=True)
        await pay(shop, item)
        await pay(shop, item, name=name, then=lambda: shop.sleep(item, 0.2))

    job = finish(scenario)
    if name == "pay":
        assert_doubted(job)
    else:
        assert (job.failure, shop.writes) == (None, ["pay", "ship"])


@blocking_and_async
def test_a_loop_whose_rollback_recurs_goes_on(shop, finish):
    async def scenario(item):
        for _ in range(3):
            await pay(shop, item, is_lost=True)
            await pay(shop, item)
            await shop.sleep(item, 0.1)

    assert (finish(scenario).failure, shop.writes) == (None, ["pay"] * 3)


def repeats_in_each_turn(shop, name, wait="sleep"):
    async def scenario(item):
        for turn in range(3):
            if turn not in repeated:
                repeated.add(turn)
                await pay(shop, item, is_lost=True, name=name(turn))
            await pay(shop, item, name=name(turn))
            if wait == "sleep":
                await shop.sleep(item, 0.2)
            else:
                with suppress(TimeoutError):
                    await result(shop.methods(item).wait_signal("next", timeout=0.2, step="pause"))

    repeated = set()
    return scenario, repeated


@blocking_and_async
@pytest.mark.parametrize("wait", ["sleep", "signal"])
def test_a_loop_with_a_name_for_each_turn_may_repeat_a_rollback_and_wait(shop, finish, wait):
    scenario, _ = repeats_in_each_turn(shop, "pay-{}".format, wait)
    assert (finish(scenario).failure, shop.writes) == (None, ["pay-0", "pay-1", "pay-2"])


@blocking_and_async
def test_a_restart_that_keeps_the_steps_ends_the_doubt(shop, finish, client, queue):
    def has_succeeded():
        shop.worker(queue, scenario).run(wait=0)
        return client.job(job.id).state == "succeeded"

    scenario, repeated = repeats_in_each_turn(shop, lambda turn: "pay")
    assert_doubted(job := finish(scenario))
    repeated.update(range(3))
    client.restart(job.id, keep_steps=True)
    eventually(has_succeeded)
    assert shop.writes == ["pay"] * 3


@blocking_and_async
@pytest.mark.parametrize("ending", ["rollback", "error"])
def test_a_repeat_without_a_saved_outcome_leaves_no_doubt(shop, finish, client, ending):
    async def scenario(item):
        if item.fence == 1:
            await pay(shop, item, is_lost=True)
            await pay(shop, item, is_lost=True, then=raising(RuntimeError()) if ending == "error" else None)
            raise RuntimeError
        for _ in range(2):
            await pay(shop, item)
            await shop.sleep(item, 0.1)

    job = finish(scenario, max_attempts=2)
    assert (job.failure, notes(client, job), shop.writes) == (None, [], ["pay"] * 2)
