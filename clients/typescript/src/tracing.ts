// Trace context, if the application has installed OpenTelemetry.

import type * as OpenTelemetry from "@opentelemetry/api";
import { VERSION } from "./version.js";

const api = load();
const TRACEPARENT = /^[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/;

function load(): typeof OpenTelemetry | undefined {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- the peer is optional
    return require("@opentelemetry/api") as typeof OpenTelemetry;
  } catch {
    return undefined;
  }
}

/** The active span in W3C form. The ledger stores only that form, whichever propagator the application uses. */
export function activeTraceparent(): string | undefined {
  const span = api?.trace.getSpanContext(api.context.active());
  if (!span || !api?.isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-${(span.traceFlags & 0xff).toString(16).padStart(2, "0")}`.toLowerCase();
}

/** As a header, the context is no part of the body, which must stay the same under one idempotency key. */
export function traceHeaders(): Record<string, string> {
  const traceparent = activeTraceparent();
  return traceparent ? { traceparent } : {};
}

/** Sends the spans that the application's provider has collected. */
export async function flushSpans(): Promise<void> {
  const proxy = api?.trace.getTracerProvider() as { getDelegate?(): { forceFlush?(): Promise<void> } } | undefined;
  await proxy?.getDelegate?.().forceFlush?.();
}

export interface JobSpan {
  within<T>(work: () => T): T;
  /** With a message, the span has failed. */
  end(failure: string | undefined): void;
}

export function startJobSpan(
  queue: string,
  job: { id: string; name?: string | null; traceparent?: string | null },
): JobSpan | undefined {
  if (!api) return undefined;
  // Not the active context: that is the one in which the worker was started.
  let parent = api.ROOT_CONTEXT;
  const [, traceId, spanId, flags] = TRACEPARENT.exec(job.traceparent ?? "") ?? [];
  if (traceId && spanId && flags) {
    parent = api.trace.setSpanContext(parent, { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true });
  }
  const attributes = {
    "messaging.system": "acta",
    "messaging.operation.type": "process",
    "messaging.destination.name": queue,
    "messaging.message.id": job.id,
  };
  const tracer = api.trace.getTracer("acta-client", VERSION);
  const span = tracer.startSpan(`process ${job.name ?? queue}`, { kind: api.SpanKind.CONSUMER, attributes }, parent);
  return {
    within: (work) => api.context.with(api.trace.setSpan(parent, span), work),
    end(failure) {
      if (failure !== undefined) span.setStatus({ code: api.SpanStatusCode.ERROR, message: failure });
      span.end();
    },
  };
}
