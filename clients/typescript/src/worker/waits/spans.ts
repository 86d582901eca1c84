// The spans of steps and waits.

import type { Attributes, Span } from "@opentelemetry/api";
import { inChildSpan } from "../../hooks/opentelemetry.js";
import { markFailed, tracer } from "../../hooks/tracing.js";
import { Suspension } from "../../model/errors.js";
import { hasCause, summarize } from "../../model/thrown.js";

// A scope of their own lets an application filter these many spans.
const SCOPE = "acta-client/steps";

export type WaitKind = "sleep" | "signal" | "inbox" | "children";

interface TracedWait {
  kind: WaitKind;
  name: string;
  signal: string | undefined;
  until: string | undefined;
}

/** Runs `work` in the span of a step. */
export function traceStep<T>(name: string, work: () => Promise<T>): Promise<T> {
  const span = startSpan("step", name, { "acta.step.name": name });
  return span ? endAfter(span, inChildSpan(span, work)) : work();
}

/** Only the server's answer tells that a wait is new, so its span is made afterwards. */
export function traceWait({ kind, name, signal, until }: TracedWait, askedAtMs: number): void {
  const attributes = {
    "acta.wait.kind": kind,
    "acta.wait.name": name,
    ...(signal && { "acta.wait.signal": signal }),
    ...(until && { "acta.wait.until": until }),
  };
  startSpan(kind === "sleep" ? "sleep" : "wait", name, attributes, askedAtMs)?.end();
}

function startSpan(verb: string, name: string, attributes: Attributes, atMs?: number): Span | undefined {
  const options = atMs === undefined ? { attributes } : { attributes, startTime: new Date(atMs) };
  return tracer(SCOPE)?.startSpan(`${verb} ${withoutNumbers(name)}`, options);
}

/** Spans should have few distinct names, and the steps of a loop are numbered. */
function withoutNumbers(name: string): string {
  return name.replace(/[A-Za-z\d]+/g, (word) => (/\d/.test(word) ? "*" : word));
}

async function endAfter<T>(span: Span, result: Promise<T>): Promise<T> {
  try {
    return await result;
  } catch (error) {
    if (!hasCause(error, (cause) => cause instanceof Suspension)) {
      const summary = summarize(error);
      span.recordException(summary);
      markFailed(span, summary.name, summary.message);
    }
    throw error;
  } finally {
    span.end();
  }
}
