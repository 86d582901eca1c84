// Asserts which jobs a ledger has.

import { AssertionError } from "node:assert";
import { isDeepStrictEqual } from "node:util";
import { Queue } from "../clients/queue.js";
import { isDefinition, type JobDefinition } from "../items/definition.js";
import { refuseUnknown } from "../model/errors.js";
import { type Job, type JobState, toJob } from "../model/job.js";
import { clip, decode, encode, isRecord } from "../model/json.js";
import { checkInteger, checkName } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import { get, type Http, type Page, paged, type Query } from "../transport/http.js";
import type { TestLedger } from "./ledger.js";

type Part<Value> = Value extends readonly unknown[] | Date
  ? Value
  : Value extends object
    ? { [Key in keyof Value]?: Part<Value[Key]> }
    : Value;

export interface Expected<Input = unknown> {
  /** An object in it matches one that has more properties. */
  payload?: Part<Input> | undefined;
  /** It matches metadata that has more entries. */
  metadata?: Job["metadata"] | undefined;
  key?: string | undefined;
  lane?: string | undefined;
  state?: JobState | undefined;
  /** How many jobs must match, which may be 0. By default it is at least one. */
  count?: number | undefined;
}

const MAX_LISTED = 50;
const MAX_PAYLOAD_BYTES = 200;

/** @internal */
export async function assertEnqueued(
  http: Http,
  ledger: TestLedger,
  subject: JobDefinition | Queue | string,
  expected: Expected,
): Promise<Job[]> {
  refuseUnknown(expected, ["payload", "metadata", "key", "lane", "state", "count"]);
  const { count, ...fields } = expected;
  if (count !== undefined) checkInteger("count", count, 0, Number.MAX_SAFE_INTEGER);
  // As JSON, a `Date` equals the string that the ledger has, and what is `undefined` is left out.
  const pattern = encode("the expected job", { ...identify(subject), ...fields });
  const wanted = decode(pattern);

  const read = (paging: Query) => http.call<Page<Wire<"Item">>>(get("/jobs", paging), {});
  const jobs = (await Array.fromAsync(paged(read, (raw) => toJob(raw, http.cipher)))).reverse();
  const matches = jobs.filter((job) => contains(job, wanted));
  if (count === undefined ? matches.length > 0 : matches.length === count) return matches;
  const amount = `${count ?? "at least 1"} ${(count ?? 1) === 1 ? "job" : "jobs"}`;
  const summary = `expected ${amount} like ${pattern}, but found ${matches.length}. ${list(jobs)}`;
  throw new AssertionError({ message: [summary, ...ledger.describePending()].join("\n") });
}

function identify(subject: JobDefinition | Queue | string): { queue?: string; name?: string } {
  if (isDefinition(subject)) return { queue: subject.queue, name: subject.name };
  return subject instanceof Queue ? { queue: subject.name } : { name: checkName("a job's name", subject) };
}

function contains(actual: unknown, wanted: unknown): boolean {
  if (!isRecord(actual) || !isRecord(wanted)) return isDeepStrictEqual(actual, wanted);
  return Object.entries(wanted).every(([name, value]) => contains(actual[name], value));
}

function list(jobs: Job[]): string {
  if (jobs.length === 0) return "Nothing was enqueued.";
  const lines = jobs.slice(-MAX_LISTED).map(({ queue, name = "(no name)", payload, state, key, lane, raw }) => {
    const metadata = raw.metadata ? `metadata ${JSON.stringify(raw.metadata)}` : "";
    const notes = [state, key && `key ${key}`, lane && `lane ${lane}`, metadata].filter(Boolean).join(", ");
    return `  ${queue} ${name} ${clip(encode("the payload", payload), MAX_PAYLOAD_BYTES)} (${notes})`;
  });
  const heading = jobs.length > MAX_LISTED ? `The last ${MAX_LISTED} of ${jobs.length} enqueued:` : "Enqueued:";
  return [heading, ...lines].join("\n");
}
