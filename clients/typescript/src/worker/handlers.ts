// A worker's handlers, by queue and job name.

import type { Hooks } from "../hooks/middleware.js";
import { allowsNoRetry, isDefinition, type JobDefinition } from "../items/definition.js";
import type { Schema } from "../items/schema.js";
import type { ActiveJob } from "../model/active-job.js";
import { ActaError, ValidationError } from "../model/errors.js";
import type { FinalFailure } from "../model/job.js";
import { checkName } from "../model/names.js";
import type { AnySignals } from "../model/signals.js";
import type { AnyEvents } from "../model/stream.js";
import type { Duration } from "../model/time.js";

/**
 * Returns the job's output. A `BusinessError` is a business failure, and any other error a system failure.
 *
 * A system failure records the stack, and is retried while attempts remain. If the output or a step's value cannot be
 * saved, the job has a business failure with the code `invalid-outcome`. Its work is not repeated: if a job queue
 * retries it, that attempt fails at once.
 */
export type Handler<Payload = unknown, Result = unknown, Signals = AnySignals, Events = AnyEvents> = (
  job: ActiveJob<Payload, Signals, Events>,
) => Result | PromiseLike<Result>;

/** Its job has the name, key, payload and metadata of the one that has failed, and an id and attempts of its own. */
export type FailureHandler<Payload = unknown> = (
  job: ActiveJob<Payload> & { readonly failure: FinalFailure },
) => unknown;

/**
 * An entry for each job, in order: its output, an `Error` that fails it, or a promise. The result of `Promise.allSettled`
 * fits too. Without a list, every job succeeds.
 */
export type BatchResults<Result = unknown> =
  | readonly (Result | Error | PromiseLike<Result | Error>)[]
  | readonly PromiseSettledResult<Result>[]
  | (undefined extends Result ? void : never);

/**
 * If it throws, its jobs run again in smaller batches, without using an attempt, until the bad one is alone. `signal` is
 * aborted when the whole call should stop. A job's own is also aborted when only that job is cancelled or lost.
 */
export type BatchHandler<Payload = unknown, Result = unknown, Signals = AnySignals, Events = AnyEvents> = (
  jobs: readonly ActiveJob<Payload, Signals, Events>[],
  batch: { readonly signal: AbortSignal },
) => BatchResults<Result> | PromiseLike<BatchResults<Result>>;

export interface BatchOptions {
  /** The most jobs in one call, from 1 to 1,000. */
  size: number;
  /** How long to wait for a full batch; 0 by default. No job waits for more than a tenth of its timeout. */
  wait?: Duration | undefined;
}

/** @internal */
export interface Route {
  handler: (...parameters: never[]) => unknown;
  hooks: Hooks;
  schema?: Schema | undefined;
  /** Whether its definition allows no retry. */
  once?: boolean;
  batch?: { name: string; size: number; waitMs: number };
}

/**
 * The routes of one queue. The key `undefined` is for all other jobs.
 * @internal
 */
export type Routes = Map<string | undefined, Route>;

export const FAILURE_SUFFIX = ".on-failure";
const MAX_QUEUES = 100;

/** @internal */
export class Handlers {
  /** Has the failure queues too, and no queue without a handler. */
  readonly byQueue = new Map<string, Routes>();
  /** The queues that have on-failure handlers. */
  readonly watched = new Set<string>();

  constructor(
    private readonly queues: readonly string[],
    private readonly hooks: Hooks,
  ) {}

  /** A definition applies to its own queue. A name, or a handler alone, applies to each of the worker's. */
  add(subject: unknown, given: unknown, kind: { onFailure?: true; batch?: { size: number; waitMs: number } }): void {
    const definition = isDefinition(subject) ? subject : undefined;
    const isForAll = typeof subject === "function" && !kind.batch;
    const name = isForAll ? undefined : checkName("a job's name", definition?.name ?? subject);
    const handler = isForAll ? subject : given;
    if (typeof handler !== "function") throw new ValidationError("a handler must be a function");
    const route: Route = { handler: handler as Route["handler"], hooks: this.hooks, schema: definition?.schema };
    if (definition && !kind.onFailure) route.once = allowsNoRetry(definition.defaults);
    if (kind.batch && name) route.batch = { name, ...kind.batch };

    const queues = this.#queuesOf(definition);
    const served = kind.onFailure ? queues.map((queue) => queue + FAILURE_SUFFIX) : queues;
    if (served.some((queue) => this.byQueue.get(queue)?.has(name))) {
      const what = kind.onFailure ? "an on-failure handler" : "a handler";
      throw new ValidationError(`there is already ${what} for ${name ?? "all other jobs"}`);
    }
    for (const queue of served) this.byQueue.set(queue, new Map(this.byQueue.get(queue)).set(name, route));
    if (kind.onFailure) for (const queue of queues) this.watched.add(queue);
  }

  /** The settings of the first batch handler, if there is one. */
  get firstBatch(): Route["batch"] {
    return [...this.byQueue.values()].flatMap((routes) => [...routes.values()]).find(({ batch }) => batch)?.batch;
  }

  /** Throws unless a worker can run with these. */
  check(): void {
    const { byQueue, hooks, firstBatch: batch } = this;
    if (byQueue.size === 0) throw new ValidationError("the worker has no handlers; add one with handle()");
    const unserved = this.queues.find((queue) => !byQueue.has(queue) && !this.watched.has(queue));
    if (unserved) throw new ValidationError(`the worker has no handler for ${unserved}; add one, or remove that queue`);
    if (byQueue.size > MAX_QUEUES) {
      throw new ValidationError(`a worker serves at most ${MAX_QUEUES} queues, including failure queues`);
    }
    const lacking = hooks.handle.find(({ owner }) => !hooks.handleBatch.some((hook) => hook.owner === owner));
    if (batch && lacking) {
      throw new ValidationError(
        `${lacking.owner} has handle but not handleBatch, so batches of ${batch.name} would bypass it; add that hook`,
      );
    }
  }

  find(queue: string, name: string | undefined): Route {
    const routes = this.byQueue.get(queue);
    return routes?.get(name) ?? routes?.get(undefined) ?? { handler: refuse, hooks: this.hooks };
  }

  /** The job names to claim from a queue, or `undefined` for all. */
  names(queue: string): string[] | undefined {
    const names = [...(this.byQueue.get(queue)?.keys() ?? [])];
    return names.includes(undefined) ? undefined : (names as string[]).sort();
  }

  /** Lists the handlers as text, which is equal for the same worker in a parent and in its child. */
  describe(): string {
    const descriptions = [...this.byQueue].flatMap(([queue, routes]) =>
      Array.from(routes, ([name = "all other jobs", { batch }]) => {
        return (batch ? `batches of ${name}` : name) + (queue === this.queues[0] ? "" : ` in ${queue}`);
      }),
    );
    return descriptions.sort().join(", ");
  }

  #queuesOf(definition: JobDefinition | undefined): readonly string[] {
    if (!definition) return this.queues;
    const { name, queue } = definition;
    if (this.queues.includes(queue)) return [queue];
    throw new ValidationError(`${name} belongs to ${queue}, but this worker is for ${this.queues.join(", ")}`);
  }
}

function refuse({ name }: { name?: string }): never {
  throw new ActaError(`this worker has no handler for ${name ?? "jobs without a name"}`);
}
