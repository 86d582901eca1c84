// The real timers. An application's tests may fake the global ones, which must not stall a request or a heartbeat.

import timers from "node:timers";

export { performance } from "node:perf_hooks";

/** A set-up file of vitest may install its fakes before this module is loaded. Their clock keeps the originals. */
function real<Name extends keyof typeof timers>(name: Name): (typeof timers)[Name] {
  const { clock } = timers[name] as { clock?: Record<string, (typeof timers)[Name]> };
  return clock?.[`_${name}`] ?? timers[name];
}

// eslint-disable-next-line @typescript-eslint/unbound-method -- It does not use `this`.
export const { nextTick } = process;
export const setTimeout = real("setTimeout");
export const clearTimeout = real("clearTimeout");
export const setInterval = real("setInterval");
export const clearInterval = real("clearInterval");
export const setImmediate = real("setImmediate");
export const clearImmediate = real("clearImmediate");
