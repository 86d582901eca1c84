"""Carries the trace context from an enqueue to its handler, if OpenTelemetry is installed."""

from collections.abc import Callable
from contextlib import suppress

from ._job import Job
from ._version import __version__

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


def start_span(job: Job) -> Callable[[BaseException | None], None]:
    """Begin the span of one attempt, as a child of the one that enqueued the job. The returned function ends it.

    OpenTelemetry's context managers assign to an exception's traceback, which a frozen dataclass refuses.
    """
    if not _IS_INSTALLED:
        return lambda _: None
    parent = _PROPAGATOR.extract(job.raw, context.Context())
    attributes: dict[str, str | int] = {
        "messaging.system": "acta",
        "messaging.operation.type": "process",
        "messaging.destination.name": job.queue,
        "messaging.message.id": job.id,
        "acta.attempt": job.attempts,
    }
    span = _TRACER.start_span(f"process {job.name or job.queue}", parent, trace.SpanKind.CONSUMER, attributes)
    token = context.attach(trace.set_span_in_context(span))

    def end(error: BaseException | None) -> None:
        context.detach(token)
        if isinstance(error, Exception) and span.is_recording():
            with suppress(Exception):  # Its `__str__` may raise.
                span.record_exception(error)
                span.set_status(trace.Status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}"))
        span.end()

    return end
