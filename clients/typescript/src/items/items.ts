// The options of a new job, and their checked form, which HTTP, the SQL interface and the outbox share.

import { checkSources, type NewAttachment, type Source } from "../attachments/source.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import type { JobRef } from "../model/job.js";
import { encode, withMember } from "../model/json.js";
import { checkChoice, checkFlag, checkId, checkInteger, checkLabel, checkName } from "../model/names.js";
import { type Duration, formatMoment, type Moment, moment, span, type Time } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { mergeMetadata, type Metadata } from "./metadata.js";

/** How a job runs. What is left out comes from its definition, then from its queue. */
export interface RunOptions {
  /** Jobs of one lane run one at a time, in order. */
  lane?: string | undefined;
  /** 0 to 100, higher first. Plain queues only. */
  priority?: number | undefined;
  /** How many attempts the job may use, including the first. */
  maxAttempts?: number | undefined;
  retryable?: boolean | undefined;
  /** The delay before a retry: `"none"`, a constant one, or one that doubles from `initial` up to `max`. */
  backoff?: Duration | { initial: Duration; max: Duration } | undefined;
  /** How long a claim lasts without a heartbeat. */
  lease?: Duration | undefined;
  /** How long an attempt may take. Other interfaces call it `timeout`, which here bounds a call. */
  attemptTimeout?: Duration | undefined;
  /**
   * Context for middleware and handlers: up to 32 entries and 4,096 bytes. Jobs that this one's handler adds inherit it.
   * A value that is `undefined` is left out.
   */
  metadata?: Readonly<Record<string, string | undefined>> | undefined;
  /** How many units of a rate limit each start uses, from 1 to 1,000,000. */
  cost?: number | undefined;
  /**
   * Whether your own type has accepted the payload, so that a worker whose schema refuses it leaves it for a newer one.
   * A definition's `schema` implies it. So does allowing retries that the definition forbids, because its handler retries
   * only a typed job.
   */
  typed?: boolean | undefined;
}

/** The options of one new job, in an enqueue or a spawn. */
export interface JobOptions extends RunOptions {
  /** A business key to find the job by. */
  key?: string | undefined;
  /** Use `key` as the deduplication key. */
  unique?: boolean | undefined;
  /** Nothing is added if another job has this key. */
  dedupKey?: string | undefined;
  /** Free the deduplication key when the job finishes. */
  whileLive?: boolean | undefined;
  /** With `replace`, a job that has the deduplication key and has not started gets this payload. */
  onDuplicate?: "skip" | "replace" | undefined;
  /** With `replace`: how long after it was first added the job is due at the latest. */
  maxDelay?: Duration | undefined;
  /** The earliest start. */
  runAt?: Time | undefined;
  /** The job fails if it has not been claimed by then. */
  expiresAt?: Time | undefined;
  /** The time that the job stands for, such as a missed tick. It does not delay the job. */
  scheduledAt?: Date | string | undefined;
  /** The jobs that must finish first, or the `ref` of earlier items of the same call. */
  after?: string | JobRef | readonly (string | JobRef)[] | undefined;
  /** With `after`: run even if one of them has not succeeded. */
  always?: boolean | undefined;
  /** A name for this item, which later items of the same call can use in `after`. */
  ref?: string | undefined;
  /** A W3C trace context, instead of the active one. */
  traceparent?: string | undefined;
  /**
   * Up to 100 input files of 100 MiB each. They cannot be used with a `connection`, with `onDuplicate: "replace"` or on
   * a schedule.
   *
   * Leave a file unchanged until the call has ended, except for appending. A repeat under one `idempotencyKey` sends
   * the files again.
   */
  attachments?: readonly NewAttachment[] | undefined;
}

/** A payload, which may be left out only if its type allows that. */
export type WithPayload<Input> = undefined extends Input ? { payload?: Input } : { payload: Input };

/** A job of a definition. */
export type Item<Input> = JobOptions & WithPayload<Input>;

/** A job without a definition. Its `name` selects a worker's handler. */
export type NamedItem = Item<unknown> & { name?: string | undefined };

type Times = Partial<Record<"runAt" | "expiresAt" | "scheduledAt", Moment>>;
export type Fields = Omit<Wire<"NewItem">, "payload" | "unique" | keyof Times> & Times & SignalField;

/** In a transaction, an item may stand for a signal to the job with this id or key. */
interface SignalField {
  signalTo?: string;
}

export interface CheckedItem {
  /** What the caller passed. It is a copy, because a generator may reuse its object. */
  given: NamedItem;
  /** JSON. */
  payload: string;
  fields: Fields;
  /** The inputs, if there are any. Uploading them puts their ids into `fields`. */
  files?: Source[] | undefined;
  /** Its queue's name as the user gave it. Calls that spell it differently may share a request. */
  givenQueue?: string | undefined;
}

const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;
const MAX_DEPENDENCIES = 1000;
const MAX_COST = 1_000_000;

type FieldOption = Exclude<keyof JobOptions, "attachments">;

const CHECKS: { [Name in FieldOption]: (what: string, value: NonNullable<JobOptions[Name]>) => unknown } = {
  lane: checkLabel,
  priority: (what, value) => checkInteger(what, value, 0, 100),
  maxAttempts: (what, value) => checkInteger(what, value, 1, 999_999_999),
  retryable: checkFlag,
  backoff(what, value) {
    if (value === "none") return value;
    if (typeof value !== "object") return { initial: span(what, value), max: span(what, value) };
    refuseUnknown(value, ["initial", "max"], what);
    return { initial: span(`${what}.initial`, value.initial), max: span(`${what}.max`, value.max) };
  },
  lease: (what, value) => span(what, value, 1),
  attemptTimeout: (what, value) => span(what, value, 1),
  key: checkLabel,
  unique: checkFlag,
  dedupKey: checkLabel,
  whileLive: checkFlag,
  onDuplicate: (what, value) => checkChoice(what, value, ["skip", "replace"]),
  maxDelay: span,
  runAt: moment,
  expiresAt: moment,
  scheduledAt(what, value) {
    const time = moment(what, value);
    if (typeof time === "number") throw new ValidationError(`${what} must be a time; to delay a job, use runAt`);
    return time;
  },
  after(what, value) {
    const jobs = [value].flat();
    if (jobs.length > MAX_DEPENDENCIES) throw new ValidationError(`${what} has more than ${MAX_DEPENDENCIES} jobs`);
    return jobs.map((job) =>
      checkId(`each of ${what}`, typeof job === "string" ? job : (job as JobRef | undefined)?.id),
    );
  },
  always: checkFlag,
  ref: checkName,
  metadata: mergeMetadata,
  cost: (what, value) => checkInteger(what, value, 1, MAX_COST),
  typed: checkFlag,
  traceparent(what, value) {
    if (typeof value === "string" && TRACEPARENT.test(value)) return value;
    throw new ValidationError(`${what} must be 00-<32 digits>-<16 digits>-<2 digits>, in lower-case hexadecimal`);
  },
};

const FIELD_OPTIONS = Object.keys(CHECKS) as FieldOption[];
export const JOB_OPTIONS = [...FIELD_OPTIONS, "attachments"];
export const RUN_OPTIONS = [
  "lane",
  "priority",
  "maxAttempts",
  "retryable",
  "backoff",
  "lease",
  "attemptTimeout",
  "metadata",
  "cost",
  "typed",
] as const;

export const DEFAULTS = [
  ...RUN_OPTIONS,
  "unique",
  "whileLive",
  "onDuplicate",
  "maxDelay",
  "runAt",
  "expiresAt",
] as const;

/** The options that all jobs of a definition can share. */
export type JobDefaults = Pick<JobOptions, (typeof DEFAULTS)[number]>;

/** Checks each option that is set, alone, and gives it its name and form on the wire. */
export function checkOptions(
  queue: string,
  prefix: string,
  names: readonly FieldOption[],
  options: JobOptions,
  defaults?: JobOptions,
): Fields & { unique?: boolean } {
  const fields: Record<string, unknown> = {};
  for (const name of names) {
    const value = options[name] === undefined ? defaults?.[name] : options[name];
    if (value !== undefined)
      fields[name === "attemptTimeout" ? "timeout" : name] = CHECKS[name](prefix + name, value as never);
  }
  if (fields.priority !== undefined && !queue.startsWith("plain/")) {
    throw new ValidationError(`${prefix}priority applies only to plain queues, and ${queue} is not one`);
  }
  return fields;
}

export function checkItem(
  queue: string,
  prefix: string,
  item: NamedItem,
  name: string | undefined,
  defaults?: JobOptions,
  inherited?: Metadata,
): CheckedItem {
  const { unique, ...fields } = checkOptions(queue, prefix, FIELD_OPTIONS, item, defaults);
  const refuse = (why: string) => new ValidationError(prefix + why);
  if (name !== undefined) fields.name = checkName(`${prefix}name`, name);
  if (inherited || defaults?.metadata)
    fields.metadata = mergeMetadata(`${prefix}metadata`, inherited, defaults?.metadata, item.metadata);
  if (unique && !fields.dedupKey) {
    if (!fields.key) throw refuse("unique needs a key");
    fields.dedupKey = fields.key;
  }
  const replaces = fields.onDuplicate === "replace";
  if (fields.whileLive && !fields.dedupKey) throw refuse("whileLive needs a dedupKey, or a key and unique");
  if (replaces && !fields.dedupKey) throw refuse('onDuplicate: "replace" needs a dedupKey, or a key and unique');
  if (fields.maxDelay && !replaces) throw refuse('maxDelay needs onDuplicate: "replace"');
  if (fields.always && !fields.after?.length) throw refuse("always needs after");
  if (replaces && fields.after?.length) throw refuse('onDuplicate: "replace" cannot be used with after');
  const files = item.attachments === undefined ? undefined : checkSources(`${prefix}attachments`, item.attachments);
  if (replaces && files?.length) throw refuse('onDuplicate: "replace" cannot be used with attachments');
  return {
    given: { ...item },
    payload: encode(`${prefix}payload`, item.payload),
    fields,
    files: files?.length ? files : undefined,
  };
}

/** The fields with their times as text. Only HTTP takes durations for times; the others need `nowMs`. */
export function formatFields(fields: Fields, nowMs?: number): Wire<"NewItem"> {
  const format = (time: Moment | undefined) => (time === undefined ? undefined : formatMoment(time, nowMs));
  // V8 is slow with objects that begin with a spread and then get more members.
  const { runAt, expiresAt, scheduledAt, typed, ...others } = fields;
  return {
    runAt: format(runAt),
    expiresAt: format(expiresAt),
    scheduledAt: format(scheduledAt),
    typed: typed ? true : undefined,
    ...others,
  };
}

/** A JSON array of the items. */
export function formatItems(items: readonly CheckedItem[], nowMs?: number): string {
  const format = (item: CheckedItem) => withMember(formatFields(item.fields, nowMs), "payload", item.payload);
  return `[${items.map(format).join()}]`;
}
