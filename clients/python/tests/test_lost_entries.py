"""A dict whose keys are the same in JSON would lose an entry, so it is refused like a value without a JSON form."""

import base64
from datetime import date
from typing import Any

import pydantic
import pytest

import acta
from acta._model.json import snapshot

CLASHING = {1: "a", "1": "b"}
REASON = "a dict has two keys that are the same in JSON"


class Order(pydantic.BaseModel):
    notes: dict[Any, Any]


@pytest.fixture(params=["plain", "encrypted"])
def app(app, request):
    middleware = [acta.Encryption(base64.b64encode(b"k" * 32).decode())] * (request.param == "encrypted")
    with acta.Client(app.server.url, middleware=middleware) as app.client:
        app.queue = app.client.queue(app.queue.name)
        yield app


@pytest.mark.parametrize(
    "value",
    [
        CLASHING,
        [{"inner": {"-1.5": "a", "other": "b", -1.5: "c"}}],
        {1e100: "a", "1e+100": "b"},
        {True: "a", "true": "b"},
        {False: "a", "false": "b"},
        {None: "a", "null": "b"},
        {date(2027, 1, 5): "a", "2027-01-05": "b"},
        {date(2027, 1, 5): "a", **CLASHING},
        Order(notes=CLASHING),
    ],
    ids=repr,
)
def test_an_enqueue_is_refused(app, value):
    with pytest.raises(ValueError, match=REASON):
        app.queue.enqueue(value)


@pytest.mark.parametrize(
    ("value", "copy"),
    [
        ([{1: "a"}, {"1": "b"}], [{"1": "a"}, {"1": "b"}]),
        ({1: {1: "a"}, None: "b"}, {"1": {"1": "a"}, "null": "b"}),
        ({"text": '{"1":1,"1":2}', 'a"1': 1, 'b"1': 2}, {"text": '{"1":1,"1":2}', 'a"1': 1, 'b"1': 2}),
        (Order(notes={1: "a"}), {"notes": {"1": "a"}}),
    ],
)
def test_other_keys_become_strings(value, copy):
    assert snapshot(value) == copy


def test_a_signal_is_refused(app):
    app.enqueue()
    with pytest.raises(ValueError, match=REASON):
        app.client.signal(app.id, "go", CLASHING)


def test_a_spawn_is_refused(app):
    def handler(item):
        with pytest.raises(ValueError, match=REASON):
            item.spawn("add", [{"name": "child", "payload": CLASHING}])

    assert app.play(handler).state == "succeeded"


def test_a_steps_result_fails_the_job(app):
    job = app.play(lambda item: item.step("pay", lambda: CLASHING), max_attempts=3)
    assert ("the step 'pay' cannot be saved" in job.failure.message, job.attempts) == (True, 1)


@pytest.mark.parametrize("kind", ["handler", "task", "typed task"])
def test_an_output_fails_the_job(app, kind):
    def typed() -> dict[int | str, str]:
        return CLASHING

    worker = acta.Worker(app.queue)
    if kind == "handler":
        worker.handler("main")(lambda _: CLASHING)
    else:
        worker.task(name="main")(typed if kind == "typed task" else lambda: CLASHING)
    app.enqueue(max_attempts=3)
    job = app.server.driver(worker, raise_errors=False).finish(app.id)
    assert (f"the output is not JSON: {REASON}" in job.failure.message, job.attempts) == (True, 1)
