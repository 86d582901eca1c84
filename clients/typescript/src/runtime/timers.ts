// The real timers. An application's tests may fake the global ones, which must not stall a request or a heartbeat.

import timers from "node:timers";

export { performance } from "node:perf_hooks";

/** A set-up file of vitest may install its fakes before this module is loaded. Their clock keeps the originals. */
function real<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = owner[name] as { clock?: Record<string, Owner[Name]> };
  return clock?.[`_${name}`] ?? owner[name];
}

export const nextTick = real(process, "nextTick");
export const setTimeout = real(timers, "setTimeout");
export const clearTimeout = real(timers, "clearTimeout");
export const setInterval = real(timers, "setInterval");
export const clearInterval = real(timers, "clearInterval");
export const setImmediate = real(timers, "setImmediate");
export const clearImmediate = real(timers, "clearImmediate");
