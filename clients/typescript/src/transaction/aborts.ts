// PostgreSQL reports an error before it has aborted the transaction, and pg passes the error on at once. Until the
// server is ready for the next query, other connections may still see that transaction as open.

import { EventEmitter } from "node:events";

const watched = new WeakMap<object, { abort?: PromiseWithResolvers<void> }>();

/** Follows the messages of a client of pg for as long as it lives. Other drivers are left alone. */
export function watchAborts(driver: unknown): void {
  const messages = (driver as { connection?: unknown } | undefined)?.connection;
  if (!(messages instanceof EventEmitter) || watched.has(driver as object)) return;
  const state: { abort?: PromiseWithResolvers<void> } = {};
  watched.set(driver as object, state);
  const finish = () => {
    state.abort?.resolve();
    delete state.abort;
  };
  messages.on("errorMessage", () => (state.abort ??= Promise.withResolvers()));
  messages.on("readyForQuery", finish).on("end", finish);
}

/** Resolves when the server has finished the abort that is under way, if there is one. */
export async function abortFinished(driver: unknown): Promise<void> {
  await watched.get(driver as object)?.abort?.promise;
}
