import { AsyncResource } from "node:async_hooks";

const empty = new AsyncResource("acta.private-server");

/** For what outlives the call that creates it, and must not keep that call's `AsyncLocalStorage` values in memory. */
export function outsideCalls<T>(create: () => T): T {
  return empty.runInAsyncScope(create);
}
