import { AsyncLocalStorage } from "node:async_hooks";

/** For what outlives the call that creates it, and must not keep that call's `AsyncLocalStorage` values in memory. */
export const outsideCalls = AsyncLocalStorage.snapshot();
