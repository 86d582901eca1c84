// One run of a handler, and the choice of its outcome.

import type { Readable } from "node:stream";
import { handled } from "../batch.js";
import { ActaError, BusinessError, messageOf, Suspension, SystemError, ValidationError } from "../errors.js";
import { type Schema, validate } from "../schema.js";
import { startTimer } from "../time.js";
import { setImmediate } from "../timers.js";
import { type JobSpan, startJobSpan } from "../tracing.js";
import { ActiveJob } from "./active-job.js";
import type { Attempt } from "./attempt.js";
import { Branches } from "./branches.js";
import { fromError, type Outcome, RELEASE, stopped, succeeded, TIMED_OUT, traceOf } from "./outcome.js";
import type { Session } from "./session.js";
import { isTermination, sharesSignal } from "./signals.js";
import { isInStepOf } from "./step-context.js";

export interface Route {
  handler: (job: ActiveJob) => unknown;
  schema?: Schema | undefined;
}

/** The routes of a worker, by job name. */
export type Routes = Map<string | undefined, Route>;

const UNKNOWN: Route = {
  handler({ name }) {
    throw new ActaError(`this worker has no handler for ${name ?? "jobs without a name"}`);
  },
};

/** An outcome that stands whatever the handler does next, and the error that tells it so. */
interface Verdict {
  outcome: Outcome;
  error: Error;
}

/** Hears that the attempt has its outcome, and the error that ended the handler, if any. */
type Done = (attempt: Attempt, error: unknown) => void;

// The second is the Python client's.
const UNSAVABLE_CODES = ["invalid-outcome", "ActaError"];

export class Run {
  readonly #done: Done;
  #branches: Branches | undefined;
  #streams: Set<Readable> | undefined;
  #suspension: Verdict | undefined;
  #failure: Verdict | undefined;
  #ended = false;
  #span: JobSpan | undefined;
  #cancelTimer: (() => void) | undefined;

  constructor(
    readonly attempt: Attempt,
    readonly session: Pick<Session, "link" | "leases">,
    done: Done,
  ) {
    this.#done = done;
  }

  /** Made on first use, because most handlers begin no operation. */
  get branches(): Branches {
    return (this.#branches ??= new Branches());
  }

  /** Never rejects. */
  async execute(routes: Routes): Promise<void> {
    const { attempt } = this;
    const route = routes.get(attempt.raw.name ?? undefined) ?? routes.get(undefined) ?? UNKNOWN;
    let output;
    try {
      if (attempt.timeoutAtMs !== undefined)
        this.#cancelTimer = startTimer(attempt.timeoutAtMs - attempt.nowMs(), () => attempt.timeOut());
      this.#span = startJobSpan(this.session.link.queue, attempt.raw);
      output = await (this.#span ? this.#span.within(() => this.#call(route)) : this.#call(route));
    } catch (error) {
      // A wait that began after this error did not cause it, and must not hide it.
      const outcome = this.#suspension?.outcome ?? this.#outcomeOf(error);
      attempt.isTerminated = outcome.failure !== undefined && isTermination(error);
      return this.#end(attempt.isTerminated && (await sharesSignal(attempt)) ? RELEASE : outcome, error);
    }
    return this.#end(succeeded(output));
  }

  /** Throws if work should stop. It makes no request, unless heartbeats have failed for a whole lease. */
  async check(): Promise<void> {
    if (this.attempt.isInDoubt) await this.session.leases.renew([this.attempt]);
    this.attempt.throwIfStopped();
  }

  /** Throws if the outcome is decided, so that a handler which has caught the error starts no further step. */
  throwIfDecided(): void {
    const verdict = this.#failure ?? this.#suspension;
    if (verdict) throw verdict.error;
  }

  /** Runs an operation of the handler. The job is not settled before it ends, even if the handler does not await it. */
  track<T>(operation: () => Promise<T>): Promise<T> {
    // A handler that catches these errors in a loop must not starve the heartbeats.
    const refuse = (error: Error) => handled(new Promise<never>((_, reject) => setImmediate(reject, error)));
    if (this.#ended)
      return refuse(this.#suspension?.error ?? new ActaError(`the handler of ${this.attempt.id} has ended`));
    const { branches } = this;
    const promise: Promise<T> = operation().then(
      (value) => {
        branches.delete(promise);
        return value;
      },
      (error: unknown) => {
        if (this.#ended && !(error instanceof Suspension) && error !== this.attempt.noticedReason) {
          this.session.link.logger.warn(
            `an operation of ${this.attempt.id} failed after its handler had ended: ${messageOf(error)}`,
          );
        }
        return refuse(error as Error).finally(() => branches.delete(promise));
      },
    );
    branches.add(promise);
    return handled(promise);
  }

  /** Like `track`. A handler that has caught one wait and begins another may be looping, so it is left there for good. */
  trackWait<T>(operation: () => Promise<T>): Promise<T> {
    if (isInStepOf(this)) {
      // The step would be in progress for as long as the wait, which lets every step finish first.
      return this.track(() =>
        Promise.reject(new ValidationError("a wait cannot be inside a step; put it between two")),
      );
    }
    if (!this.#suspension) return this.track(operation);
    void this.#end(this.#suspension.outcome);
    return new Promise(() => undefined);
  }

  /** A stream is destroyed when the handler has ended. Waiting for one that nobody reads would hold the job for ever. */
  trackStream(stream: Readable): void {
    if (this.#ended) stream.destroy();
    else (this.#streams ??= new Set()).add(stream.once("close", () => this.#streams?.delete(stream)));
  }

  /** Leaves the handler for a durable wait. `outcome` must cover all waits that are pending by the time it is called. */
  async suspend(outcome: () => Outcome): Promise<never> {
    // Other branches go on first. One may bring about what this waits for, or fail the job instead.
    await this.branches.exhaust();
    const message = `${this.attempt.id} is waiting; rethrow this if you catch it`;
    this.#suspension ??= { outcome: outcome(), error: new Suspension(message) };
    throw this.#suspension.error;
  }

  /** Fails the job, because a step has run and its value cannot be saved. */
  abandon(message: string): never {
    return this.#fail(new BusinessError(message, { code: "invalid-outcome" }));
  }

  /** Fails the attempt, even if the handler catches the error. */
  halt(code: string, message: string): never {
    return this.#fail(new SystemError(message, { code }));
  }

  #fail(error: Error): never {
    this.#failure ??= { outcome: fromError(error), error };
    throw this.#failure.error;
  }

  async #call({ handler, schema }: Route): Promise<unknown> {
    const { attempt } = this;
    if (attempt.isInDoubt) await this.check();
    attempt.throwIfStopped();
    const { attempts, exception } = attempt.raw;
    // A job queue retries even business failures. Work whose result could not be saved must not run again.
    if (attempts > 1 && exception?.kind === "business" && exception.code && UNSAVABLE_CODES.includes(exception.code)) {
      throw new BusinessError(exception.message, { code: exception.code, details: exception.details });
    }
    let { payload } = attempt.raw;
    try {
      if (schema) payload = (await validate(schema, "the payload", payload)).value;
    } catch (error) {
      if (!(error instanceof ValidationError)) throw error;
      throw new BusinessError(error.message, { code: "invalid-payload", details: { issues: error.issues } });
    }
    return handler(new ActiveJob(this, payload, handler));
  }

  /** Libraries wrap or replace an abort's reason, so any error counts as that reason once the handler can have seen it. */
  #outcomeOf(error: unknown): Outcome {
    const reason = this.attempt.noticedReason;
    return reason ? stopped(reason) : fromError(error);
  }

  async #end(reached: Outcome, thrown?: unknown): Promise<void> {
    if (this.#ended) return;
    this.#ended = true;
    // `Promise.all` rejects while its other steps are running. Their values must be saved, or a retry would repeat them.
    if (this.#branches?.operations.size) await Promise.allSettled(this.#branches.operations);
    this.#streams?.forEach((stream) => stream.destroy());
    const waited = reached.name === "succeeded" ? this.#suspension : undefined;
    const { outcome, error } = this.#failure ?? waited ?? { outcome: reached, error: thrown };
    const { attempt, session } = this;
    const { failure } = outcome;
    attempt.outcome = outcome;
    this.#cancelTimer?.();
    if (failure) {
      const hasTrace = failure.kind === "system" && outcome !== TIMED_OUT;
      session.link.logger.warn(`${attempt.id} failed: ${hasTrace ? traceOf(error) : failure.message}`);
    }
    try {
      this.#span?.end(failure?.message);
    } catch (fault) {
      session.link.logger.warn(`could not end the span of ${attempt.id}: ${messageOf(fault)}`);
    }
    this.#done(attempt, error);
  }
}
