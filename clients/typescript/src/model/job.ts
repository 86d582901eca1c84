// Jobs and workflows as they are read.

import type { Cipher } from "../encryption/cipher.js";
import type { Metadata } from "../items/metadata.js";
import { brand } from "../runtime/copies.js";
import { ActaError } from "./errors.js";
import type { Wire } from "./wire.js";

export type JobState = Wire<"State">;

/** The status of a child or a dependency, in every kind of queue. A `missing` one was deleted or pruned. */
export type LinkStatus = Wire<"LinkStatus">;

declare const RESULT: unique symbol;
declare const SIGNALS: unique symbol;
declare const EVENTS: unique symbol;

/** A job's id, with the types of its result, its signals and its events. */
export interface JobRef<Result = unknown, Signals = unknown, Events = unknown> {
  readonly id: string;
  /** Exists only in the type. */
  readonly [RESULT]?: Result;
  /** Exists only in the type. */
  readonly [SIGNALS]?: Signals;
  /** Exists only in the type. */
  readonly [EVENTS]?: Events;
}

/** A job's latest failure. */
export interface Failure {
  kind: "business" | "system";
  message: string;
  code: string | undefined;
  details: unknown;
  /** The step that failed or was interrupted: `"pay"`, or `"pay#2"` for the second call of that name. */
  step: string | undefined;
}

/** The failure that an on-failure handler runs for. */
export interface FinalFailure extends Omit<Failure, "details" | "step"> {
  /** The id of the job that has failed. */
  id: string;
  attempts: number;
}

/** A job at the time it was read. A payload or an output that the client cannot decrypt stays in its envelope. */
export interface Job {
  id: string;
  /** The qualified name, such as `jobs/mail`. */
  queue: string;
  name: string | undefined;
  key: string | undefined;
  lane: string | undefined;
  /** The word that this kind of queue has for the `state`. */
  status: string;
  state: JobState;
  attempts: number;
  maxAttempts: number;
  payload: unknown;
  metadata: Metadata;
  cost: number;
  output: unknown;
  failure: Failure | undefined;
  progress: string | undefined;
  createdAt: Date;
  runAt: Date | undefined;
  scheduledAt: Date | undefined;
  finishedAt: Date | undefined;
  after: string[];
  parent: string | undefined;
  /** For a fork: its original, and the first step that it runs itself. */
  forkOf: { id: string; step: string } | undefined;
  /** The ids of its latest 100 forks, oldest first. */
  forks: string[];
  /** Every field that the server sent. It is never decrypted. */
  raw: Readonly<Record<string, unknown>>;
}

/** The job whose result was awaited failed or was cancelled. `job.failure` says why. */
export class JobFailedError extends ActaError {
  override name = "JobFailedError";

  constructor(readonly job: Job) {
    super(`${job.id} ${job.state}${job.failure ? `: ${job.failure.message}` : ""}`);
  }
}

brand({ JobFailedError });

/** A child or a dependency. One that is missing, or that the token may not read, has only `id` and `status`. */
export interface LinkedJob<Result = unknown> {
  id: string;
  status: LinkStatus;
  queue: string | undefined;
  key: string | undefined;
  payload: unknown;
  output: Result | undefined;
  failure: Failure | undefined;
}

export interface ChildCounts extends Record<LinkStatus, number> {
  total: number;
}

/** The workflow around a job. It is `truncated` if jobs were left out, because it has at most 100. */
export type Graph = Wire<"Graph">;

/** How many jobs a retry restarted, and how many it could not, with the reasons for up to 100. */
export interface Retried {
  changed: number;
  refused: number;
  refusals: { id: string; detail: string }[];
}

// The server omits `state` where the status implies it.
const STATE_OF_STATUS: Partial<Record<string, JobState>> = {
  processing: "running",
  successful: "succeeded",
  completed: "succeeded",
  "business-exception": "failed",
};

/** @internal */
export function isFinished(state: string): boolean {
  return state === "succeeded" || state === "failed" || state === "cancelled";
}

export function dateOf(text: string | null | undefined): Date | undefined {
  return text ? new Date(text) : undefined;
}

export function toJob(raw: Wire<"Item">, cipher: Cipher): Job {
  return {
    id: raw.id,
    queue: queueOf(raw),
    name: raw.name ?? undefined,
    key: raw.key ?? undefined,
    lane: raw.lane ?? undefined,
    status: raw.status,
    state: raw.state ?? STATE_OF_STATUS[raw.status] ?? (raw.status as JobState),
    attempts: raw.attempts,
    maxAttempts: raw.maxAttempts,
    payload: cipher.tryDecrypt(raw.payload),
    metadata: raw.metadata ?? {},
    cost: raw.cost ?? 1,
    output: cipher.tryDecrypt(raw.output),
    failure: toFailure(raw.exception),
    progress: raw.progress ?? undefined,
    createdAt: new Date(raw.createdAt),
    runAt: dateOf(raw.runAt),
    scheduledAt: dateOf(raw.scheduledAt),
    finishedAt: dateOf(raw.finishedAt),
    after: raw.after ?? [],
    parent: raw.parent,
    forkOf: raw.forkOf,
    forks: raw.forks ?? [],
    raw,
  };
}

function queueOf(raw: Wire<"Item">): string {
  if (raw.namespace) return `plain/${raw.namespace}`;
  // Only the status tells the other kinds apart. Both have `claimed`, but in a job queue it covers two states, so there it
  // comes with `state`.
  const inJobQueue =
    raw.status === "claimed" ? Boolean(raw.state) : ["queued", "completed", "failed"].includes(raw.status);
  return `${inJobQueue ? "jobs" : "transactions"}/${raw.queue ?? ""}`;
}

/** @internal */
export function toFailure(raw: Wire<"Exception"> | null | undefined): Failure | undefined {
  if (!raw) return undefined;
  const { kind, message, code, details, step } = raw;
  return { kind, message, code: code ?? undefined, details, step: step ?? undefined };
}

export function toLinkedJob(raw: Wire<"JobResult">, decrypt: (stored: unknown) => unknown): LinkedJob {
  const { id, status, payload, output } = raw;
  return {
    id,
    status,
    queue: raw.queue ?? undefined,
    key: raw.key ?? undefined,
    payload: decrypt(payload),
    output: decrypt(output),
    failure: toFailure(raw.exception),
  };
}

export function toChildCounts(raw?: Wire<"ChildCounts">): ChildCounts {
  const { unfinished = 0, succeeded = 0, failed = 0, cancelled = 0, missing = 0 } = raw ?? {};
  const total = unfinished + succeeded + failed + cancelled + missing;
  return { unfinished, succeeded, failed, cancelled, missing, total };
}
