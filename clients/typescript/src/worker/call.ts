// One call of a handler, which takes one slot: a single job, or the jobs of a batch.

import { type ActaError, AttemptTimeoutError, CancelledError } from "../errors.js";
import { traceOf } from "../thrown.js";
import { formatMoment, startTimer } from "../time.js";
import { clearTimeout, performance, setTimeout } from "../timers.js";
import type { Attempt } from "./attempt.js";
import type { Route } from "./handlers.js";
import type { Leases } from "./leases.js";
import type { Link } from "./link.js";
import { excused, fromError, type Outcome, stopped, TIMED_OUT } from "./outcome.js";

// The fractions of the earliest timeout at which a shared call is stopped and given up.
const STOP_AT = 0.9;
const GIVE_UP_AT = 0.95;
// How long a handler has to react to its timeout before that is recorded, and another job gets the lane and the limits.
const REACTION_MS = 500;
/** How long a handler that does not react keeps its slot. */
export const PATIENCE_MS = 5000;
const MAX_SERIAL = 2 ** 31 - 1;

let calls = 0;

export class Call {
  /** Names it in shared memory. */
  readonly serial = (calls++ % MAX_SERIAL) + 1;
  /** Whether it has several jobs, so that a failure of the call is no one job's. */
  readonly isShared: boolean;
  /** Hears every reason to stop the whole call, also those after the first. */
  onStop: ((reason: ActaError) => void) | undefined;
  /** Hears that one job of a shared call should stop. */
  onJobStop: ((attempt: Attempt, reason: ActaError) => void) | undefined;
  onOutage: (() => void) | undefined;
  /** Hears repeatedly for how long other work has kept a pending wait from suspending its job. */
  onHeldWait: ((attempt: Attempt, heldMs: number) => void) | undefined;
  /** Set by the test kit, which skips time. After this grace period, every wait counts as due. */
  testGraceMs: number | undefined;
  /** Ends the innermost `leavable` work with this error. */
  leave: ((error: Error) => void) | undefined;
  /** The steps that the jobs of a shared call have in progress. */
  readonly sharedSteps: Set<Promise<unknown>> | undefined;
  readonly #controller: AbortController | undefined;
  #cancelTimeout: (() => void) | undefined;
  #waitingJobs = 0;
  #lastWaitAtMs = Infinity;

  constructor(
    readonly queueWorker: { readonly link: Link; readonly leases: Leases },
    readonly route: Route,
    readonly attempts: readonly Attempt[],
  ) {
    this.isShared = attempts.length > 1;
    this.sharedSteps = this.isShared ? new Set() : undefined;
    this.#controller = this.isShared ? new AbortController() : undefined;
    for (const attempt of attempts) attempt.onStop = (reason) => this.#hear(attempt, reason);
  }

  get first(): Attempt {
    return this.attempts[0] as Attempt;
  }

  /** Names it in messages. */
  get label(): string {
    return this.isShared ? `${this.first.id} and ${this.attempts.length - 1} more` : this.first.id;
  }

  get signal(): AbortSignal {
    return this.#controller?.signal ?? this.first.signal;
  }

  get stopReason(): ActaError | undefined {
    return this.isShared ? (this.signal.reason as ActaError | undefined) : this.first.stopReason;
  }

  /** The time until the worker must stop waiting for the handler, whatever its patience. */
  get giveUpInMs(): number {
    return this.isShared ? this.#untilPartOfTimeoutMs(GIVE_UP_AT) : Infinity;
  }

  /** The time until its earliest timeout, or `Infinity`. */
  get leftMs(): number {
    return this.#untilPartOfTimeoutMs(1);
  }

  get jobsNotWaiting(): number {
    return this.attempts.length - this.#waitingJobs;
  }

  /** After its last wait has thrown, a handler has one grace period to clean up, and one for each job that it still has. */
  get isPastGrace(): boolean {
    const graceMs = this.testGraceMs ?? this.queueWorker.link.worker.graceMs;
    return performance.now() - this.#lastWaitAtMs >= graceMs * (1 + this.jobsNotWaiting);
  }

  noteWaitingJob(): void {
    this.#waitingJobs++;
    this.#lastWaitAtMs = performance.now();
  }

  /** Notes that the handler has to wait for the server. */
  readonly noteOutage = (): void => {
    for (const attempt of this.attempts) attempt.noteOutage();
    this.onOutage?.();
  };

  /** Stops the call when it has run out of time. Returns a function that cancels this. */
  watchTimeout(): (() => void) | undefined {
    const leftMs = this.#untilPartOfTimeoutMs(this.isShared ? STOP_AT : 1);
    return (this.#cancelTimeout = leftMs === Infinity ? undefined : startTimer(leftMs, () => this.#timeOut()));
  }

  /** Ends the call if its handler does not react to a timeout, and then calls `onEnd`. Returns a function that cancels this. */
  enforceTimeout(onEnd: () => void): () => void {
    let timer: NodeJS.Timeout | undefined;
    const end = () => {
      this.end(TIMED_OUT);
      onEnd();
    };
    this.onStop = (reason) => {
      if (!(reason instanceof AttemptTimeoutError)) return;
      timer ??= setTimeout(end, Math.max(Math.min(this.isShared ? PATIENCE_MS : REACTION_MS, this.giveUpInMs), 0));
    };
    return () => {
      this.onStop = undefined;
      clearTimeout(timer);
    };
  }

  /** For a handler that has blocked the event loop, and may return before any timer fires. */
  endIfOverdue(): void {
    if (this.leftMs > 0 || this.first.excuse) return;
    this.#timeOut();
    this.end(TIMED_OUT);
  }

  stop(reason: ActaError): void {
    if (this.isShared) this.onStop?.(reason);
    this.#controller?.abort(reason);
    for (const attempt of this.attempts) attempt.stop(reason);
  }

  /** Fails the call without waiting for its handler. */
  giveUp(error: ActaError): void {
    this.stop(error);
    this.end(fromError(error), error);
    this.#cancelTimeout?.();
  }

  leavable<T>(work: () => Promise<T>): Promise<T> {
    const outer = this.leave;
    const ended = new Promise<T>((resolve, reject) => {
      this.leave = reject;
      work().then(resolve, reject);
    });
    // `finally` would make three promises.
    const restore = () => void (this.leave = outer);
    ended.then(restore, restore);
    return ended;
  }

  /** Gives its share of the call's outcome to each job that has none. */
  end(outcome: Outcome, error?: unknown): void {
    this.warnOfSplit(outcome, error);
    for (const attempt of this.attempts) attempt.conclude(this.shareOf(attempt, outcome), error);
  }

  /** After a failure, a job comes back in a smaller batch, and so the bad one ends up alone. */
  shareOf(attempt: Attempt, outcome: Outcome): Outcome {
    const { raw, stopReason } = attempt;
    if (!this.isShared) return outcome;
    if (stopReason instanceof CancelledError) return stopped(stopReason);
    if (outcome.failure && !raw.retryable) return outcome;
    const delayMs = outcome.failure?.retryAfterMs;
    return excused(outcome, "batch-failed", delayMs ? formatMoment(delayMs, attempt.nowMs()) : undefined);
  }

  warnOfSplit({ failure, isTimeout }: Outcome, error: unknown): void {
    if (isTimeout && this.first.excuse) return;
    if (!this.isShared || !failure || this.attempts.every(({ outcome, raw }) => outcome || !raw.retryable)) return;
    const why = error === undefined ? failure.message : traceOf(error);
    this.queueWorker.link.logger.warn(
      `the batch of ${this.label} failed, so its jobs will run in smaller ones: ${why}`,
    );
  }

  #timeOut(): void {
    if (this.isShared) this.stop(new AttemptTimeoutError(`the batch of ${this.label} has timed out`));
    else this.first.timeOut();
  }

  #untilPartOfTimeoutMs(part: number): number {
    let leastMs = Infinity;
    for (const attempt of this.attempts) leastMs = Math.min(leastMs, attempt.untilPartOfTimeoutMs(part));
    return leastMs;
  }

  #hear(attempt: Attempt, reason: ActaError): void {
    if (!this.isShared) return this.onStop?.(reason);
    if (this.stopReason || attempt.stopReason) return;
    this.onJobStop?.(attempt, reason);
    if (this.attempts.every((other) => other === attempt || other.stopReason)) this.stop(reason);
  }
}
