"""A handler cannot go on from a step, a spawn or a wait that it has called wrongly."""

from contextlib import suppress
from datetime import datetime
from unittest.mock import Mock

import pytest

from deploys import Form
from shops import result

MISUSES = [
    (lambda item: item.sleep(60), TypeError, "every wait needs a name"),
    (lambda item: item.sleep(60, "pause"), TypeError, "every wait needs a name"),
    (lambda item: item.wait_signal("go"), TypeError, "every wait needs a name"),
    (lambda item: item.wait_for_children(), TypeError, "every wait needs a name"),
    (lambda item: item.sleep(seconds=60, step="pause"), TypeError, "unexpected keyword"),
    (lambda item: item.step("charge", int, retries=2), TypeError, "unexpected keyword"),
    (lambda item: item.step("charge", int, max_attempts=0), ValueError, "at least 1"),
    (lambda item: item.step("charge", "receipt"), TypeError, "needs a function"),
    (lambda item: item.step_in("charge", int, None), TypeError, "the connection comes first"),
    (lambda item: item.hold_limit("soon"), ValueError, "until"),
    (lambda item: item.spawn("", []), ValueError, "invalid step name"),
    (lambda item: item.spawn([{}], "s"), ValueError, "invalid step name"),
    (lambda item: item.step("acta.children:1", int), ValueError, "reserved"),
    (lambda item: item.step("acta.spawn:s", int), ValueError, "reserved"),
    (lambda item: item.wait_signal("acta.children", step="signal"), ValueError, "reserved"),
    (lambda item: item.wait_signal("acta.signals", step="signal"), ValueError, "reserved"),
    (lambda item: item.wait_signal("acta.children.signals", step="signal"), ValueError, "reserved"),
    (lambda item: item.step("acta.wait:x", int), ValueError, "reserved"),
    (lambda item: item.step("acta.patch:x", int), ValueError, "reserved"),
    (lambda item: item.wait_signal("no spaces", step="signal"), ValueError, "invalid signal name"),
    (lambda item: item.wait_signal("go", -1, step="go"), ValueError, "timeout must be a non-negative"),
    (lambda item: item.sleep(-1, step="nap"), ValueError, "duration must be a non-negative"),
    (lambda item: item.sleep(float("inf"), step="pause"), ValueError, "duration must be a finite"),
    (lambda item: item.sleep("soon", step="pause"), ValueError, "duration must be a finite"),
    (lambda item: item.sleep(datetime(2030, 1, 1), step="pause"), ValueError, "has no time zone"),
    (lambda item: item.sleep(1, step=""), ValueError, "invalid step name"),
    (lambda item: item.wait_for_children(step="x" * 201), ValueError, "invalid step name"),
    (lambda item: item.patched("a\nb"), ValueError, "invalid patch name"),
]
both_forms = pytest.mark.parametrize("form", [Form("blocking"), Form("async")], ids=lambda form: form.name)


@both_forms
@pytest.mark.parametrize(("call", "error", "message"), MISUSES)
def test_a_caught_misuse_ends_the_run_like_an_uncaught_one(app, form, call, error, message):
    delete = Mock(return_value=None)

    async def scenario(item):
        with suppress(error):
            await result(call(form.methods(item)))
        with suppress(error):
            await form.step(item, "delete", delete)

    job = app.play(form.handler(scenario), max_attempts=2)
    assert (job.state, job.attempts, delete.call_count) == ("failed", 2, 0)
    assert (job.failure.code, message in job.failure.message) == (error.__name__, True)


def test_a_step_that_has_caught_a_misuse_is_not_saved(app):
    def pause(item):
        with suppress(Exception):
            item.sleep(60)

    job = app.play(lambda item: item.step("outer", lambda: pause(item)))
    assert (job.state, app.steps) == ("failed", {})


@both_forms
@pytest.mark.parametrize("error", [TypeError, ValueError])
def test_the_same_errors_from_a_steps_function_can_be_caught(app, form, error):
    async def scenario(item):
        with suppress(error):
            await form.step(item, "charge", Mock(side_effect=error))
        await form.sleep(item)

    assert app.play(form.handler(scenario)).state == "succeeded"
