"""Carries the trace context from an enqueue to its handler, if OpenTelemetry is installed."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from .._model.job import Job
from .._version import __version__

try:
    from opentelemetry import context, trace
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


def handle(job: Job) -> Iterator[None] | None:
    """The middleware hook of one attempt, whose span is a child of the one that enqueued the job."""
    if not _IS_INSTALLED:
        return None
    return _span(job, _origin(job), [], {"messaging.message.id": job.id, "acta.attempt": job.attempts})


def handle_batch(jobs: list[Job]) -> Iterator[None] | None:
    """A batch has many origins, so its span links to them."""
    if not _IS_INSTALLED:
        return None
    origins = {job.raw["traceparent"]: job for job in jobs if "traceparent" in job.raw}
    links = [trace.Link(trace.get_current_span(_origin(job)).get_span_context()) for job in origins.values()]
    return _span(jobs[0], context.Context(), links, {"messaging.batch.message_count": len(jobs)})


class Untraced:
    """Inside it, an instrumented HTTP library makes no spans. Each poll and heartbeat would be a trace of its own."""

    def __enter__(self) -> None:
        if _IS_INSTALLED:
            self._token = context.attach(context.set_value("suppress_instrumentation", True))

    def __exit__(self, *_: object) -> None:
        if _IS_INSTALLED:
            context.detach(self._token)


def _origin(job: Job) -> "context.Context":
    return _PROPAGATOR.extract(job.raw, context.Context()) if "traceparent" in job.raw else context.Context()


def _span(job: Job, parent: "context.Context", links: "list[trace.Link]", own: dict[str, Any]) -> Iterator[None]:
    """OpenTelemetry's context managers assign to an exception's traceback, which a frozen dataclass refuses."""
    queue = job.queue
    attributes = {
        "messaging.system": "acta",
        "messaging.operation.type": "process",
        "messaging.destination.name": queue,
        **own,
    }
    span = _TRACER.start_span(f"process {job.name or queue}", parent, trace.SpanKind.CONSUMER, attributes, links)
    token = context.attach(trace.set_span_in_context(span))
    try:
        yield
    except Exception as error:
        if span.is_recording():
            with suppress(Exception):  # Its `__str__` may raise.
                span.record_exception(error)
                span.set_status(trace.Status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}"))
        raise
    finally:
        context.detach(token)
        span.end()
