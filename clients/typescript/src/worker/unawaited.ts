// The error that ends a run also reaches the branches that nothing awaits yet. This keeps it from ending the process.

import { causesOf, hasCause } from "../model/thrown.js";
import { shared } from "../runtime/copies.js";

type Emit = (this: unknown, event: unknown, ...args: unknown[]) => boolean;

const { excused, promises, filters } = shared("unawaited", () => ({
  excused: new WeakMap<object, (() => void) | undefined>(),
  /** Those that an excused error has rejected. */
  promises: new WeakSet<object>(),
  filters: new WeakSet<Emit>(),
}));

/** From now on, a rejection with this error counts as handled. `onUnhandled` hears of one that nothing has awaited. */
export function excuse<Thrown>(error: Thrown, onUnhandled?: () => void): Thrown {
  if (Object(error) === error && !excused.has(error as object)) excused.set(error as object, onUnhandled);
  filterEvents();
  return error;
}

/** For an error that is thrown to the application, outside its run. */
export function unexcused(error: unknown): unknown {
  for (const cause of causesOf(error)) excused.delete(cause as object);
  return error;
}

/** A listener would change the effect of other rejections, and could not keep the application's own from exiting. */
function filterEvents(): void {
  const emit = Reflect.get(process, "emit") as Emit;
  // A library that wraps `emit` too may have restored the original since the last time.
  if (filters.has(emit)) return;
  const filter: Emit = function (event, ...args) {
    return absorb(event, args) || emit.call(this, event, ...args);
  };
  filters.add(filter);
  Reflect.set(process, "emit", filter);
}

/** Returns whether this event of the process is only about an excused error. */
function absorb(event: unknown, [subject, detail]: unknown[]): boolean {
  if (event === "rejectionHandled") return promises.has(subject as object);
  // With `--unhandled-rejections=strict`, these come first.
  if (event === "uncaughtException" || event === "uncaughtExceptionMonitor")
    return detail === "unhandledRejection" && isExcused(subject);
  if (event !== "unhandledRejection" || !isExcused(subject)) return false;
  promises.add(detail as object);
  excused.get(subject as object)?.();
  return true;
}

/** Node.js wraps a signal's reason in an `AbortError`, and `Promise.any` wraps the errors of its branches. */
function isExcused(reason: unknown): boolean {
  if (reason instanceof AggregateError && reason.errors.length > 0 && reason.errors.every(isExcused)) return true;
  return hasCause(reason, (cause) => excused.has(cause as object));
}
