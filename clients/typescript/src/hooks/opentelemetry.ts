// The application's OpenTelemetry, if it has registered one.
//
// `@opentelemetry/api` is not imported, because a bundle or a linked workspace may be unable to resolve it from here. All
// its 1.x copies meet in one global object and use the same context keys, and so does this file.

import type { Context, ContextManager, Span, SpanContext, TracerProvider } from "@opentelemetry/api";

interface Registry {
  context?: ContextManager;
  trace?: TracerProvider & { getDelegate?(): { forceFlush?(): Promise<void> } };
}

const REGISTRY = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const SUPPRESSED = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");

export function registry(): Registry | undefined {
  return (globalThis as Record<symbol, Registry | undefined>)[REGISTRY];
}

export function activeSpan(): Span | undefined {
  return registry()?.context?.active().getValue(SPAN) as Span | undefined;
}

/** A context with nothing but this span. */
export function contextOf(span: Span | undefined): Context {
  return toContext({ [SPAN]: span });
}

function toContext(values: Record<symbol, unknown>): Context {
  return {
    getValue: (key) => values[key],
    setValue: (key, value) => toContext({ ...values, [key]: value }),
    deleteValue: (key) => toContext({ ...values, [key]: undefined }),
  };
}

/** Stands for a span of another process. */
export function remoteSpan(context: SpanContext): Span {
  const ignore = () => span;
  const span: Span = {
    spanContext: () => context,
    isRecording: () => false,
    setAttribute: ignore,
    setAttributes: ignore,
    addEvent: ignore,
    addLink: ignore,
    addLinks: ignore,
    setStatus: ignore,
    updateName: ignore,
    recordException: ignore,
    end: ignore,
  };
  return span;
}

export function inSpan<T>(span: Span, work: () => T): T {
  const manager = registry()?.context;
  return manager ? manager.with(contextOf(span), work) : work();
}

/** Like `inSpan`, but it keeps the rest of the active context, such as baggage. */
export function inChildSpan<T>(span: Span, work: () => T): T {
  return withValue(SPAN, span, work);
}

/** Keeps the instrumentation of `http` from making a trace of each poll and heartbeat. */
export function untraced<T>(work: () => T): T {
  return withValue(SUPPRESSED, true, work);
}

function withValue<T>(key: symbol, value: unknown, work: () => T): T {
  const manager = registry()?.context;
  return manager ? manager.with(manager.active().setValue(key, value), work) : work();
}
