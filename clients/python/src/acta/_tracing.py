"""Carries the trace context from an enqueue to its handler, if OpenTelemetry is installed."""

from contextlib import AbstractContextManager, nullcontext

from ._job import Job
from ._version import __version__

try:
    from opentelemetry import trace
    from opentelemetry.context import Context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _IS_INSTALLED = False
else:
    _IS_INSTALLED = True
    _PROPAGATOR = TraceContextTextMapPropagator()
    # It follows the provider that the application sets later.
    _TRACER = trace.get_tracer("acta", __version__)


def trace_headers() -> dict[str, str]:
    """The current context. As a header it leaves the body unchanged, so a repeated idempotency key stays valid."""
    carrier: dict[str, str] = {}
    if _IS_INSTALLED:
        _PROPAGATOR.inject(carrier)
    return {"traceparent": carrier["traceparent"]} if carrier else {}


def processing_span(job: Job) -> AbstractContextManager[object]:
    """A span for one attempt, as a child of the one that enqueued the job."""
    if not _IS_INSTALLED:
        return nullcontext()
    parent = _PROPAGATOR.extract(job.raw, Context())
    attributes: dict[str, str | int] = {
        "messaging.system": "acta",
        "messaging.operation.type": "process",
        "messaging.destination.name": job.queue,
        "messaging.message.id": job.id,
        "acta.attempt": job.attempts,
    }
    return _TRACER.start_as_current_span(
        f"process {job.name or job.queue}", parent, trace.SpanKind.CONSUMER, attributes
    )
