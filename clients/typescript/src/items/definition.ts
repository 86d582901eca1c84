import { refuseUnknown, ValidationError } from "../model/errors.js";
import type { JobRef } from "../model/job.js";
import type { Stored } from "../model/json.js";
import { checkLabel, checkName, qualify } from "../model/names.js";
import { brand } from "../runtime/copies.js";
import { checkOptions, DEFAULTS, type JobDefaults } from "./items.js";
import type { Schema } from "./schema.js";

/** The argument of {@link defineJob}. */
export interface JobSpecification<Input, Payload> {
  /** The job name, which selects a worker's handler. */
  name: string;
  /** `jobs/NAME`, `transactions/NAME` or `plain/NAME`. A bare name is a transaction queue. */
  queue: string;
  /**
   * Validates the payload at enqueue, and again before the handler, which gets its output.
   *
   * It can be any [Standard Schema](https://standardschema.dev) validator, such as one of zod or valibot. A stored
   * payload that it refuses is a business failure with the code `invalid-payload`. If the job is `typed`, it first
   * waits an hour for a newer worker, except under the test kit.
   */
  schema?: Schema<Input, Payload> | undefined;
  /**
   * Options for every job of this definition. Those of a call take precedence.
   *
   * With `maxAttempts: 1` or `retryable: false`, the handler's failure is also final for a job that was added by name.
   */
  defaults?: JobDefaults | undefined;
}

declare const TYPES: unique symbol;
// The client may belong to another copy of the package.
const DEFINITION = Symbol.for("acta-client.definitionOfRef");

/** A kind of job, from `defineJob`. Producers pass an `Input`, and the handler turns a `Payload` into a `Result`. */
export class JobDefinition<
  Input = unknown,
  Result = unknown,
  Payload = Stored<Input>,
  Signals = unknown,
  Events = unknown,
> {
  /** Exists only in the type. */
  declare readonly [TYPES]?: { input: Input; result: Result; payload: Payload; signals: Signals; events: Events };
  readonly name: string;
  /** The qualified name. */
  readonly queue: string;
  /** @internal */
  readonly givenQueue: string;
  readonly schema: Schema<Input, Payload> | undefined;
  readonly defaults: Readonly<JobDefaults>;

  /** @internal */
  constructor(specification: JobSpecification<Input, Payload>) {
    refuseUnknown(specification, ["name", "queue", "schema", "defaults"], "the definition");
    const { name, queue, schema, defaults = {} } = specification;
    this.name = checkName("name", name);
    this.queue = qualify(queue);
    this.givenQueue = queue;
    if (schema !== undefined && typeof (schema as Partial<Schema> | null)?.["~standard"]?.validate !== "function") {
      throw new ValidationError("schema must implement Standard Schema, as those of zod 3.24 and later do");
    }
    this.schema = schema;
    refuseUnknown(defaults, DEFAULTS, "defaults");
    checkOptions(this.queue, "defaults.", DEFAULTS, defaults);
    this.defaults = { ...defaults };
  }

  /** The same definition, with the type of its result. */
  returning<NewResult>(): JobDefinition<Input, NewResult, Payload, Signals, Events> {
    return this as unknown as JobDefinition<Input, NewResult, Payload, Signals, Events>;
  }

  /**
   * The same definition, with the payload's type for each of its signals, as in `receiving<{ say: string }>()`. Another
   * name or payload then does not compile, in its handler or for a job from `enqueue` or `ref`.
   */
  receiving<NewSignals extends object>(): JobDefinition<Input, Result, Payload, NewSignals, Events> {
    return this as unknown as JobDefinition<Input, Result, Payload, NewSignals, Events>;
  }

  /**
   * The same definition, with the value's type for each name of its events, as in `emitting<{ tokens: string }>()`. It
   * types `job.emit` and `Client.stream`.
   */
  emitting<NewEvents extends object>(): JobDefinition<Input, Result, Payload, Signals, NewEvents> {
    return this as unknown as JobDefinition<Input, Result, Payload, Signals, NewEvents>;
  }

  /**
   * Gives a job's id the types of this definition's result, signals and events, for the calls of `Client`.
   *
   * For the calls with {@link KeyOptions}, it also takes a job's `key`, which they look for only among this definition's
   * jobs: `client.signal(checkout.ref("order-7"), "paid")`. They refuse the id of a job in another queue.
   */
  ref(idOrKey: string): JobRef<Result, Signals, Events> {
    return Object.defineProperty({ id: checkLabel("a job's id or key", idOrKey) }, DEFINITION, { value: this });
  }
}

/**
 * Defines a kind of job for producers and workers to share. The payload's type comes from `schema`, the result's from
 * `returning`, those of its signals from `receiving`, and those of its events from `emitting`.
 */
export function defineJob<Input = unknown, Result = unknown, Payload = Input>(
  specification: JobSpecification<Input, Payload> & { schema: Schema<Input, Payload> },
): JobDefinition<Input, Result, Payload>;
/**
 * Without a schema, write `defineJob<Input, Result>(…)`. The handler gets the payload as it is {@link Stored}, so a `Date`
 * arrives as a string.
 */
export function defineJob<Input = unknown, Result = unknown, Payload = Stored<Input>>(
  specification: JobSpecification<Input, Payload>,
): JobDefinition<Input, Result, Payload | Stored<Input>>;
export function defineJob(specification: JobSpecification<unknown, unknown>): JobDefinition {
  return new JobDefinition(specification);
}

brand({ definition: JobDefinition });

export function isDefinition(value: unknown): value is JobDefinition {
  return value instanceof JobDefinition;
}

/** The definition whose `ref` has made this, if any. */
export function definitionOf(job: unknown): JobDefinition | undefined {
  return (Object(job) as { [DEFINITION]?: JobDefinition })[DEFINITION];
}

interface Retries {
  maxAttempts?: number | null | undefined;
  retryable?: boolean | null | undefined;
}

export function allowsNoRetry({ maxAttempts, retryable }: Retries): boolean {
  return maxAttempts === 1 || retryable === false;
}

/** A job is `typed` if a schema has accepted it, or the caller allows retries that its definition does not. */
export function impliesTyped(definition: JobDefinition | undefined, job: Retries): boolean {
  if (!definition) return false;
  return definition.schema !== undefined || (allowsNoRetry(definition.defaults) && !allowsNoRetry(job));
}
