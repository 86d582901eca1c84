import asyncio
import base64
import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel, field_validator

import acta
from acta._model.wire import parse_time
from deploys import DAY, HOUR


@pytest.fixture(scope="module")
def exporter():
    # A process can set only one provider, and may come back to this file after another.
    if not isinstance(trace.get_tracer_provider(), TracerProvider):
        trace.set_tracer_provider(TracerProvider())
    exporter = InMemorySpanExporter()
    trace.get_tracer_provider().add_span_processor(SimpleSpanProcessor(exporter))
    yield exporter
    exporter.shutdown()


def test_a_trace_reaches_handlers_children_and_loops(exporter, queue):
    tracer, worker = trace.get_tracer("test"), acta.Worker(queue)

    @worker.handler("parent")
    async def parent(item):
        await item.aio.spawn("children", [{"name": "child"}, {"name": "robot"}])

    @worker.handler("child")
    def child(_):
        with tracer.start_as_current_span("inner"):
            raise acta.BusinessException("refused")

    for name in ("request", "repeat"):
        with tracer.start_as_current_span(name):
            queue.enqueue_many([{"name": "parent"}], idempotency_key="k")
    worker.run(wait=0)
    for item in queue.items():
        with item, tracer.start_as_current_span("block"):
            assert acta.current_item() is item
    spans = {span.context.span_id: span for span in exporter.get_finished_spans()}
    assert {span.name: spans[span.parent.span_id].name for span in spans.values() if span.parent} == {
        "process parent": "request",
        "process child": "process parent",
        "inner": "process child",
        "process robot": "process parent",
        "block": "process robot",
    }
    assert [span.name for span in spans.values() if not span.status.is_ok] == ["inner", "process child"]


@dataclass(frozen=True)
class Frozen(Exception):
    number: int


def test_an_exception_that_refuses_assignments_is_recorded(exporter, queue):
    def plain(_):
        raise Frozen(1)

    async def coroutine(_):
        raise Frozen(1)

    async def main():
        async with worker.running():
            raise Frozen(1)

    exporter.clear()
    queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("plain", "coroutine", "loop"))
    worker = acta.Worker(queue)
    worker.handler("plain")(plain)
    worker.handler("coroutine")(coroutine)
    worker.run(wait=0)
    for item in queue.items():
        with item:
            raise Frozen(1)
    assert [job.failure.code for job in queue.find()] == ["Frozen"] * 3
    assert [span.status.description for span in exporter.get_finished_spans()] == ["Frozen: 1"] * 3
    with pytest.raises(Frozen):
        asyncio.run(main())


def spans_inside_handlers(exporter):
    """Each with the name of its parent."""
    spans = {span.context.span_id: span for span in exporter.get_finished_spans()}
    return [(span, spans[span.parent.span_id].name) for span in spans.values() if span.parent]


@pytest.mark.parametrize("form", ["plain", "async", "awaitable", "in a transaction"])
def test_a_step_has_a_span_in_the_run_that_calls_its_function(exporter, app, form):
    def query():
        trace.get_tracer("test").start_span("query").end()

    def decline():
        raise Frozen(1)

    async def step(item, name, work):
        async def coroutine():
            await asyncio.sleep(0)
            return work()

        if form == "in a transaction":
            with closing(sqlite3.connect(app.server._folder / "shop.db")) as connection, connection:
                return item.step_in(connection, name, work)
        if form == "async":
            return await item.aio.step(name, coroutine)
        return item.step(name, work) if form == "plain" else await item.step(name, lambda: coroutine())

    async def handle(item):
        await step(item, "page-12 of a1b2", query)
        if item.fence == 1:
            with suppress(Frozen):
                await step(item, "charge", decline)
        await step(item, "pause", lambda: item.sleep(DAY, step="day 1"))
        await step(item, "unsavable", object)

    exporter.clear()
    app.play(handle)
    spans = spans_inside_handlers(exporter)
    assert [(span.name, parent, span.attributes.get("error.type"), span.status.is_ok) for span, parent in spans] == [
        ("query", "step page-* of *", None, True),
        ("step page-* of *", "process main", None, True),
        ("step charge", "process main", "test_tracing.Frozen", False),
        ("sleep day *", "step pause", None, True),
        ("step pause", "process main", None, True),
        ("step pause", "process main", None, True),
        ("step unsavable", "process main", "acta._model.errors.UnsavableResult", False),
    ]
    assert {span.kind for span, _ in spans} == {trace.SpanKind.INTERNAL}
    assert spans[1][0].attributes == {"acta.step.name": "page-12 of a1b2"}
    assert [event.name for event in spans[2][0].events] == ["exception"]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_wait_has_a_span_in_the_run_that_first_reaches_it(exporter, app):
    def handle(item):
        item.sleep(app.began + DAY, step="trial")
        item.wait_signal("paid", step="payment")
        item.sleep(HOUR, step="pause")
        item.wait_for_children(step="parts")
        if item.attempts == 1:
            raise KeyError

    exporter.clear()
    app.enqueue(max_attempts=2)
    app.deploy(handle, raise_errors=False)
    app.driver.skip(2 * DAY)
    app.signal("paid")
    app.finish()
    waits = [(span.name, dict(span.attributes)) for span, _ in spans_inside_handlers(exporter)]
    ends = [parse_time(waits[index][1].pop("acta.wait.until")) - app.began for index in (0, 2)]
    assert [round(end / HOUR) for end in ends] == [24, 49]
    assert waits == [
        ("sleep trial", {"acta.wait.kind": "sleep", "acta.wait.name": "trial"}),
        ("wait payment", {"acta.wait.kind": "signal", "acta.wait.name": "payment", "acta.wait.signal": "paid"}),
        ("sleep pause", {"acta.wait.kind": "sleep", "acta.wait.name": "pause"}),
        ("wait parts", {"acta.wait.kind": "children", "acta.wait.name": "parts"}),
    ]
    assert {span.instrumentation_scope.name for span, _ in spans_inside_handlers(exporter)} == {"acta.steps"}
    [failed] = [span.attributes for span in exporter.get_finished_spans() if not span.status.is_ok]
    assert (failed["messaging.operation.name"], failed["error.type"]) == ("process", "KeyError")


def test_a_span_reveals_no_encrypted_result(exporter, queue):
    class Card(BaseModel):
        number: str

        @field_validator("number")
        @classmethod
        def refuse(cls, number):
            raise RuntimeError(number)

    def handle(item):
        item.step("text", lambda: secret)
        item.step("card", lambda: Card.model_construct(number=secret))

    exporter.clear()
    secret = "4111" * 4
    with acta.Client(middleware=[acta.Encryption(base64.b64encode(b"k" * 32).decode())]) as client:
        worker = acta.Worker(client.queue(queue.name))
        worker.handler(handle)
        client.queue(queue.name).enqueue(secret)
        worker.run(wait=0)
    assert [span.status.is_ok for span in exporter.get_finished_spans()] == [True, False, False]
    assert not any(secret in span.to_json() for span in exporter.get_finished_spans())
