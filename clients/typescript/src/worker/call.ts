// One call of a handler, which takes one slot: a single job, or the jobs of a batch.

import { type ActaError, AttemptTimeoutError } from "../model/errors.js";
import { startTimer } from "../model/time.js";
import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import type { Attempt } from "./attempt.js";
import type { Route } from "./handlers.js";
import type { Leases } from "./leases.js";
import type { Link } from "./link.js";
import { fromError, type Outcome, shortened, stopped, withFacts } from "./outcome.js";
import { hearSignals, stopsSoon } from "./signals.js";
import type { Branches } from "./waits/branches.js";

// The fractions of the earliest timeout at which a shared call is stopped and given up.
const STOP_AT = 0.9;
const GIVE_UP_AT = 0.95;
// How long a handler has to react to its timeout before that is recorded, and another job gets the lane and the limits.
const REACTION_MS = 500;
/** How long a handler that does not react keeps its slot. */
export const PATIENCE_MS = 5000;

export class Call {
  /** Whether it has several jobs, so that a failure of the call is no one job's. */
  readonly isShared: boolean;
  /** Hears every reason to stop the whole call, also those after the first. */
  onStop: ((reason: ActaError) => void) | undefined;
  /** Hears that one job of a shared call should stop. */
  onJobStop: ((attempt: Attempt, reason: ActaError) => void) | undefined;
  /** Hears that the ledger has taken away all the jobs that it still works on. */
  onLost: (() => void) | undefined;
  onOutage: ((waitedMs: number) => void) | undefined;
  /** Hears that it has lost time, or has waited for the server. */
  onDelay: (() => void) | undefined;
  /** Hears repeatedly for how long other work has kept a pending wait from suspending its job. */
  onHeldWait: ((attempt: Attempt, heldMs: number) => void) | undefined;
  /** Set by the test kit, which skips time. After this grace period, every wait counts as due. */
  testGraceMs: number | undefined;
  /** Ends the innermost `leavable` work with this error. */
  leave: ((error: Error) => void) | undefined;
  /** Hears that another step of a job is running, or none. */
  onStep: ((attempt: Attempt) => void) | undefined;
  /** The branches of those jobs of a shared call that have begun an operation. */
  readonly sharedBranches: Branches[] | undefined;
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
    this.sharedBranches = this.isShared ? [] : undefined;
    this.#controller = this.isShared ? new AbortController() : undefined;
    const batch = this.isShared ? { label: this.label, isLogged: false } : undefined;
    for (const attempt of attempts) {
      attempt.batch = batch;
      attempt.onStop = (reason) => this.#hear(attempt, reason);
    }
  }

  get first(): Attempt {
    return this.attempts[0] as Attempt;
  }

  /** Names it in shared memory. */
  get serial(): number {
    return this.first.serial;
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

  noteStep(attempt: Attempt, step: string | undefined): void {
    if (attempt.stopReason) return;
    attempt.step = step;
    this.onStep?.(attempt);
  }

  /** Notes that the handler has to wait for the server. */
  readonly noteOutage = (waitedMs: number): void => {
    for (const attempt of this.attempts) attempt.noteOutage(waitedMs);
    this.onOutage?.(waitedMs);
    this.onDelay?.();
  };

  noteLostTime(how: "frozen" | "blocked", lostMs: number): void {
    for (const attempt of this.attempts) attempt.noteLostTime(how, lostMs);
    this.onDelay?.();
  }

  /** Stops the call when it has run out of time. Returns a function that cancels this. */
  watchTimeout(): (() => void) | undefined {
    const leftMs = this.#untilPartOfTimeoutMs(this.isShared ? STOP_AT : 1);
    return (this.#cancelTimeout = leftMs === Infinity ? undefined : startTimer(leftMs, () => this.#timeOut()));
  }

  /** Ends the call if its handler does not react to a timeout, and then calls `onEnd`. Returns a function that cancels this. */
  enforceTimeout(onEnd: () => void): () => void {
    let timer: NodeJS.Timeout | undefined;
    const end = () => {
      this.endUnstopped();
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
    if (this.leftMs > 0 || this.first.wasDelayed) return;
    this.#timeOut();
    this.end(stopped(this.stopReason));
  }

  stop(reason: ActaError): void {
    if (this.isShared) this.onStop?.(reason);
    this.#controller?.abort(reason);
    for (const attempt of this.attempts) attempt.askToStop(reason);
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
    for (const attempt of this.attempts) attempt.conclude(this.shareOf(attempt, outcome), error);
  }

  /** Ends a call that was asked to stop, although its handler goes on. */
  endUnstopped(): void {
    // A batch's jobs can all be lost or concluded, although nothing has stopped the call as a whole.
    const reason = this.stopReason ?? this.attempts.find(({ lost }) => lost)?.stopReason;
    this.end(withFacts(stopped(reason), { stillRunning: "task" }));
  }

  shareOf(attempt: Attempt, outcome: Outcome): Outcome {
    if (!this.isShared) return outcome;
    if (attempt.stop === "cancel") return stopped(attempt.stopReason);
    if (outcome.name !== "failed" && outcome.name !== "stopped") return outcome;
    // One request repeats the failure for each job, and only a job that cannot run again keeps all of it.
    return withFacts(attempt.plan.once ? outcome : shortened(outcome), { batch: this.attempts.length });
  }

  /** Lets a signal that may have caused a system failure arrive, before the facts of that failure are fixed. */
  async withSignal(outcome: Outcome): Promise<Outcome> {
    const { pool } = this.queueWorker.link.worker;
    if (!pool || outcome.name !== "failed" || outcome.failure?.kind !== "system") return outcome;
    await hearSignals();
    const isShared = outcome.facts?.origin === "signal" && (await stopsSoon(pool));
    return isShared ? withFacts(outcome, { afterSignal: true }) : outcome;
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
    if (attempt.lost && this.attempts.every(({ lost, outcome }) => lost || outcome)) this.onLost?.();
    if (!this.isShared) return this.onStop?.(reason);
    if (this.stopReason || attempt.stopReason) return;
    this.onJobStop?.(attempt, reason);
    if (this.attempts.every((other) => other === attempt || other.stopReason)) this.stop(reason);
  }
}
