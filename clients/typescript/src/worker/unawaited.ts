// Notices that nothing awaits a refused call, and keeps that from ending the process.

import { passTurns } from "./waits/branches.js";

const watched = new Map<unknown, () => void>();

/**
 * Calls `onUnhandled` if the error becomes an unhandled rejection within the next turns of the event loop. That tells a
 * callback of `forEach` from a branch that has lost a race. The process has a listener only for so long.
 */
export function watchRejection(error: Error, onUnhandled: () => void): void {
  process.off("unhandledRejection", hear).on("unhandledRejection", hear);
  watched.set(error, onUnhandled);
  void passTurns().then(() => {
    watched.delete(error);
    if (watched.size === 0) process.off("unhandledRejection", hear);
  });
}

function hear(reason: unknown): void {
  const onUnhandled = watched.get(reason);
  if (onUnhandled) return onUnhandled();
  if (process.listenerCount("unhandledRejection") > 1) return;
  // Any other rejection must have the effect that it would have without this listener.
  process.off("unhandledRejection", hear);
  void Promise.reject(reason as Error);
}
