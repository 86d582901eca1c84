// Reads what a batch handler has returned as an output or an error for each job.

import { isThenable } from "../../items/schema.js";
import { ActaError } from "../../model/errors.js";
import { messageOf, peek } from "../../model/thrown.js";

/** A test runner may have several `Error` classes, and a stand-in is not a native error. */
export function isError(value: unknown): value is Error {
  return Error.isError(value) || peek(() => value instanceof Error);
}

export function toError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(messageOf(thrown), { cause: thrown });
}

export async function readResults(who: string, returned: unknown, count: number): Promise<unknown[]> {
  if (returned === undefined) return Array.from({ length: count });
  const refuse = (what: string) =>
    new ActaError(`${who} returned ${what} for ${count} jobs; return an array with an entry for each, or nothing`);
  if (!Array.isArray(returned)) throw refuse("no array");
  // Before the length is checked, so that no job is released while its work goes on.
  const entries: unknown[] = returned.some(isThenable) ? (await Promise.allSettled(returned)).map(unwrap) : returned;
  if (entries.length !== count) throw refuse(`${entries.length} results`);
  return areSettled(entries) ? entries.map(unwrap) : Array.from(entries);
}

/** A rejection from `Promise.allSettled` must not pass for an output. `{ status: "rejected", reason: "fraud" }` is one. */
function areSettled(entries: unknown[]): entries is PromiseSettledResult<unknown>[] {
  return (
    entries.every(isSettled) &&
    entries.some((entry) => entry.status === "fulfilled" || typeof entry.reason !== "string")
  );
}

function isSettled(entry: unknown): entry is PromiseSettledResult<unknown> {
  const status = (entry as { status?: unknown } | null | undefined)?.status;
  if (status !== "fulfilled" && status !== "rejected") return false;
  return Object.keys(entry as object).join() === (status === "fulfilled" ? "status,value" : "status,reason");
}

function unwrap(entry: PromiseSettledResult<unknown>): unknown {
  return entry.status === "fulfilled" ? entry.value : toError(entry.reason);
}
