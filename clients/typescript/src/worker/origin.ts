// Tells which call has started the running code, even if that call has ended. An uncaught error then names its job.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Call } from "./call.js";

/** It holds a name, because a timer or a pooled connection would keep a call and its payloads in memory. */
export const origin = new AsyncLocalStorage<string>();

export function nameOf({ label, first }: Call): string {
  return `${label} (fence ${first.fence})`;
}
