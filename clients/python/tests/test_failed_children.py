"""A parent must look at its failed children, and later runs see what it saw."""

import pytest

import acta
from deploys import DAY, HOUR, forms, result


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
