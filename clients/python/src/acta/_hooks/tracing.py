"""Traces a job from its enqueue to its handler, steps and waits, if OpenTelemetry is installed."""

import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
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
    # Steps and waits have a scope of their own, so that an application can filter their many spans.
    _STEP_TRACER = trace.get_tracer("acta.steps", __version__)

_NUMBERED_WORD = re.compile("[A-Za-z0-9]*[0-9][A-Za-z0-9]*")


def trace_headers() -> dict[str, str]:
    """The current context. As a header it leaves the body unchanged, so a repeated idempotency key stays valid."""
    carrier: dict[str, str] = {}
    if _IS_INSTALLED and context.get_current():
        _PROPAGATOR.inject(carrier)
    return {"traceparent": carrier["traceparent"]} if carrier else {}


def handle(job: Job) -> Iterator[None] | None:
    """The middleware hook of one attempt, whose span is a child of the one that enqueued the job."""
    if not _IS_INSTALLED:
        return None
    # Without a provider, the span would only pass a context on.
    if not (_has_provider() or "traceparent" in job.raw or context.get_current()):
        return None
    return _process(job, _origin(job), [], {"messaging.message.id": job.id, "acta.attempt": job.attempts})


def handle_batch(jobs: list[Job]) -> Iterator[None] | None:
    """A batch has many origins, so its span links to them."""
    if not _IS_INSTALLED:
        return None
    origins = {job.raw["traceparent"]: job for job in jobs if "traceparent" in job.raw}
    links = [trace.Link(trace.get_current_span(_origin(job)).get_span_context()) for job in origins.values()]
    return _process(jobs[0], context.Context(), links, {"messaging.batch.message_count": len(jobs)})


class Span(AbstractContextManager["Span"]):
    """A span that ends with a `with` block. Without OpenTelemetry it does nothing.

    OpenTelemetry's context managers assign to an exception's traceback, which a frozen dataclass refuses.
    """

    def __init__(self, span: "trace.Span | None") -> None:
        self._span = span

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.end(error)

    def attach(self) -> None:
        """Make it the current span until `detach`."""
        if self._span is not None:
            self._token = context.attach(trace.set_span_in_context(self._span))

    def detach(self) -> None:
        if self._span is not None:
            context.detach(self._token)

    def end(self, error: BaseException | None) -> None:
        """Only the first call counts. A wait or a cancelled task is no `Exception`, and so no failure."""
        span, self._span = self._span, None
        if span is None:
            return
        if isinstance(error, Exception) and span.is_recording():
            span.set_attribute("error.type", _error_type(error))
            description = type(error).__name__
            with suppress(Exception):  # Its `__str__` may raise.
                span.record_exception(error)
                description += f": {error}"
            span.set_status(trace.Status(trace.StatusCode.ERROR, description))
        span.end()


def step_span(name: str) -> Span:
    """Start the span of a step whose function runs."""
    if not _has_provider():
        return Span(None)
    return Span(_STEP_TRACER.start_span(f"step {_generalized(name)}", attributes={"acta.step.name": name}))


def record_wait(kind: str, name: str, signal: str, until: str | None, asked_at_ns: int) -> None:
    """The span of a new wait. It is made afterwards, because only the server's answer says that the wait is new."""
    if not _IS_INSTALLED:
        return
    facts = {"kind": kind, "name": name, "signal": signal, "until": until}
    attributes = {f"acta.wait.{key}": value for key, value in facts.items() if value}
    verb = "sleep" if kind == "sleep" else "wait"
    span_name = f"{verb} {_generalized(name)}"
    _STEP_TRACER.start_span(span_name, attributes=attributes, start_time=asked_at_ns).end()


class Untraced:
    """Inside it, an instrumented HTTP library makes no spans. Each poll and heartbeat would be a trace of its own."""

    def __enter__(self) -> None:
        if _IS_INSTALLED:
            self._token = context.attach(context.set_value("suppress_instrumentation", True))

    def __exit__(self, *_: object) -> None:
        if _IS_INSTALLED:
            context.detach(self._token)


def _has_provider() -> bool:
    """Many libraries install OpenTelemetry, and even the spans that go nowhere take time."""
    return _IS_INSTALLED and not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)


def _origin(job: Job) -> "context.Context":
    return _PROPAGATOR.extract(job.raw, context.Context()) if "traceparent" in job.raw else context.Context()


def _process(job: Job, parent: "context.Context", links: "list[trace.Link]", own: dict[str, Any]) -> Iterator[None]:
    queue = job.queue
    attributes = {
        "messaging.system": "acta",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": queue,
        **own,
    }
    name = f"process {job.name or queue}"
    with Span(_TRACER.start_span(name, parent, trace.SpanKind.CONSUMER, attributes, links)) as span:
        span.attach()
        try:
            yield
        finally:
            span.detach()


def _generalized(name: str) -> str:
    """The conventions ask for few distinct names, but the steps of a loop are numbered."""
    return _NUMBERED_WORD.sub("*", name)


def _error_type(error: Exception) -> str:
    kind = type(error)
    return kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
