import asyncio
from dataclasses import dataclass

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import acta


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
