// Tells an unnamed sleep whether the code that calls it has changed.

import { createHash } from "node:crypto";

type Callable = (...parameters: never[]) => unknown;

const digests = new WeakMap<Callable, string>();

/** The position from which the running `callee` was called, and a digest of the handler. Equal in each process of one program. */
export function callSite(callee: Callable, handler: Callable): string {
  const frame = callerOf(callee);
  return `${frame?.getLineNumber() ?? 0}:${frame?.getColumnNumber() ?? 0}:${digestOf(handler)}`;
}

/** The text of a stack trace depends on the process's settings, such as source maps, so this reads the frame itself. */
function callerOf(callee: Callable): NodeJS.CallSite | undefined {
  const prepare: unknown = Reflect.get(Error, "prepareStackTrace");
  const limit = Error.stackTraceLimit;
  // Unlike an assignment, `Reflect.set` does not throw under `--frozen-intrinsics`.
  Reflect.set(Error, "prepareStackTrace", (_: Error, frames: NodeJS.CallSite[]) => frames);
  Reflect.set(Error, "stackTraceLimit", 1);
  try {
    const trace: { stack?: string | NodeJS.CallSite[] } = {};
    Error.captureStackTrace(trace, callee);
    return Array.isArray(trace.stack) ? trace.stack[0] : undefined;
  } finally {
    Reflect.set(Error, "prepareStackTrace", prepare);
    Reflect.set(Error, "stackTraceLimit", limit);
  }
}

function digestOf(handler: Callable): string {
  const digest = digests.get(handler) ?? createHash("sha256").update(handler.toString()).digest("hex").slice(0, 16);
  digests.set(handler, digest);
  return digest;
}
