// Trace context on new jobs, and the built-in middleware that gives handlers their spans.

import type { Span, SpanContext, SpanOptions, Tracer } from "@opentelemetry/api";
import type { ActiveJob } from "../model/active-job.js";
import { VERSION } from "../version.js";
import { type Hooks, hooksOf } from "./middleware.js";
import { activeSpan, contextOf, inSpan, registry, remoteSpan } from "./opentelemetry.js";

const TRACEPARENT = /^[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})$/;
// `SpanKind.CONSUMER` and `SpanStatusCode.ERROR`.
const CONSUMER = 4;
const ERROR = 2;

/** The active span in W3C form. The ledger stores only that form, whichever propagator the application uses. */
export function activeTraceparent(): string | undefined {
  const span = activeSpan()?.spanContext();
  if (!span) return undefined;
  const flags = (span.traceFlags & 0xff).toString(16).padStart(2, "0");
  return TRACEPARENT.exec(`00-${span.traceId}-${span.spanId}-${flags}`.toLowerCase())?.[0];
}

/** As a header, the context is no part of the body, which must stay the same under one idempotency key. */
export function traceHeaders(): Record<string, string> {
  const traceparent = activeTraceparent();
  return traceparent ? { traceparent } : {};
}

/** Sends the spans that the application's provider has collected. */
export async function flushSpans(): Promise<void> {
  await registry()?.trace?.getDelegate?.().forceFlush?.();
}

export function tracer(scope: string): Tracer | undefined {
  return registry()?.trace?.getTracer(scope, VERSION);
}

export function markFailed(span: Span, type: string, message: string): void {
  span.setAttribute("error.type", type);
  span.setStatus({ code: ERROR, message });
}

const TRACING = hooksOf("the built-in middleware", [
  {
    handle(job, next) {
      const parent = producerOf(job);
      return trace([job], { attributes: { "messaging.message.id": job.id } }, parent && remoteSpan(parent), next);
    },
    handleBatch(jobs, next) {
      const links = jobs.flatMap((job) => producerOf(job) ?? []).map((context) => ({ context }));
      return trace(jobs, { attributes: { "messaging.batch.message_count": jobs.length }, links }, undefined, next);
    },
  },
]);

/** Puts tracing outermost, if the application has a tracer by now. */
export function withTracing(hooks: Hooks): Hooks {
  if (!registry()?.trace) return hooks;
  const handle = [...TRACING.handle, ...hooks.handle];
  return { ...hooks, handle, handleBatch: [...TRACING.handleBatch, ...hooks.handleBatch] };
}

function producerOf({ raw }: ActiveJob): SpanContext | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(String(raw.traceparent)) ?? [];
  return traceId && spanId && flags ? { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true } : undefined;
}

/** The span lasts until each job has its outcome, which can be a failure even if the handler has returned. */
async function trace(
  jobs: readonly ActiveJob[],
  options: SpanOptions,
  parent: Span | undefined,
  next: () => Promise<unknown>,
): Promise<void> {
  const { name, queue } = jobs[0] as ActiveJob;
  const attributes = {
    "messaging.system": "acta",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": queue,
    ...options.attributes,
  };
  // Not in the active context: that is the one in which the worker was started.
  const span = tracer("acta-client")?.startSpan(
    `process ${name ?? queue}`,
    { ...options, kind: CONSUMER, attributes },
    contextOf(parent),
  );
  let left = jobs.length;
  for (const job of jobs) {
    job.onEnd((failure) => {
      if (span && failure) markFailed(span, failure.type, failure.message);
      if (--left === 0) span?.end();
    });
  }
  await (span ? inSpan(span, next) : next());
}
