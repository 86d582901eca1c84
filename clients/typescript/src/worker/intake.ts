// Long polls, and the decision that a worker has run out of work.

import { pause, type Scope } from "../bounds.js";
import { type ActaError, ApiError } from "../errors.js";
import { get } from "../http.js";
import { dateOf, isFinished, type JobState } from "../job.js";
import { clearTimeout, performance, setTimeout } from "../timers.js";
import type { Wire } from "../wire.js";
import type { Attempt } from "./attempt.js";
import type { Session } from "./session.js";

/** A queue at the time when a worker found nothing more to claim. */
export interface Remainder {
  /** The queue's jobs by state, if they could be counted. */
  states: Partial<Record<JobState, number>> | undefined;
  /** How many have not succeeded, failed or been cancelled, including those that other workers hold. */
  unfinished: number | undefined;
  /** Why the last claim was empty, such as `empty`, `deferred` or `queue-paused`. */
  reason: string;
  /** When that may change. */
  nextAt: Date | undefined;
  /** A description of each limit that was reached. */
  limits: string[];
  /** If the queue does not exist, the queues of other kinds with its name. */
  otherQueues: string[];
  /** A description of each pause or suspension that kept jobs from the worker. */
  suspensions: string[];
}

// A stopping worker lets its poll return, because the server may be claiming for it just then. So polls are short.
const LONG_POLL_MS = 2000;
const POLL_OVERDUE_MS = LONG_POLL_MS + 3000;
// A server that is shutting down answers polls at once.
const MIN_POLL_MS = 50;
// The server looks up the limits after the claim, so it does not name one that has let go in between. Ready jobs without a
// named limit therefore get a few more short polls. They may also just be paused.
const RECHECKS = 3;
const RECHECK_POLL_MS = 100;

/** @internal */
export class Intake {
  remainder: Remainder | undefined;
  readonly #session: Session;
  readonly #controller = new AbortController();
  readonly #scope: Scope = { signal: this.#controller.signal };
  #stopped = false;
  #overdue: NodeJS.Timeout | undefined;
  #warnedOfOtherQueues = false;
  #warnedOfLimit = false;

  /** An outage ends the run once it has lasted for `idleMs` and `outageMs`. */
  constructor(
    session: Session,
    readonly idleMs: number,
    private readonly outageMs: number,
    private readonly waitForLimits: boolean,
  ) {
    this.#session = session;
  }

  stop(): void {
    this.#stopped = true;
    this.#overdue ??= setTimeout(() => this.#controller.abort(), POLL_OVERDUE_MS);
  }

  close(): void {
    clearTimeout(this.#overdue);
    this.#controller.abort();
  }

  /** Claims up to `count` jobs. Returns none after `waitMs`, or once stopped. */
  async claim(count: number, waitMs: number, outageMs = Infinity): Promise<Attempt[]> {
    const { link } = this.#session;
    const deadlineMs = performance.now() + waitMs;
    const retry = (error: ActaError) =>
      !this.#stopped && link.mayPass(error) && performance.now() < deadlineMs + outageMs;
    try {
      do {
        const startMs = performance.now();
        const pollMs = Math.min(Math.max(deadlineMs - startMs, 0), LONG_POLL_MS);
        const attempts = await this.#session.claim(count, pollMs, { retry, scope: this.#scope });
        if (attempts.length > 0) return attempts;
        this.#warnOfOtherQueues();
        const earlyMs = startMs + Math.min(pollMs, MIN_POLL_MS) - performance.now();
        if (earlyMs > 0) await pause(earlyMs, this.#scope.signal);
      } while (!this.#stopped && performance.now() < deadlineMs);
    } catch (error) {
      // The session repeats an unanswered claim when it closes, and reports it if that fails too.
      if (!this.#stopped) throw error;
    }
    return [];
  }

  /** Claims for a worker that holds nothing. No jobs means that its run is over. */
  async claimOrFinish(count: number): Promise<Attempt[]> {
    const { logger, queue } = this.#session.link;
    for (let waitMs = this.idleMs, rechecks = 0, limited = false; ;) {
      const attempts = await this.claim(count, waitMs, this.outageMs);
      if (attempts.length > 0 || this.#stopped) return attempts;
      const remainder = await this.#readRemainder();
      const heldBack = this.waitForLimits && mayBeHeldBack(remainder);
      if (heldBack && remainder.limits.length > 0) {
        if (limited && !this.#warnedOfLimit) {
          logger.warn(`waiting for a limit on ${queue}: ${describe(remainder)}`);
          this.#warnedOfLimit = true;
        }
        [waitMs, rechecks, limited] = [LONG_POLL_MS, 0, true];
      } else if (heldBack && rechecks < RECHECKS) {
        [waitMs, rechecks] = [RECHECK_POLL_MS, rechecks + 1];
      } else {
        if (remainder.unfinished !== 0) logger.warn(`nothing more to claim in ${queue}: ${describe(remainder)}`);
        this.remainder = remainder;
        return [];
      }
    }
  }

  get #otherQueues(): string[] {
    return this.#session.emptyClaim["acta-other-queues"]?.flatMap((names) => names.split(", ")) ?? [];
  }

  /** A missing queue alone is no cause for a warning: workers often start before the first enqueue. */
  #warnOfOtherQueues(): void {
    const { logger, queue } = this.#session.link;
    if (this.#warnedOfOtherQueues || this.#otherQueues.length === 0) return;
    this.#warnedOfOtherQueues = true;
    logger.warn(`${queue} does not exist; did you mean ${this.#otherQueues.join(" or ")}?`);
  }

  async #readRemainder(): Promise<Remainder> {
    const { link, emptyClaim, suspensions } = this.#session;
    const deadlineMs = performance.now() + this.outageMs;
    const retry = (error: ActaError) => !this.#stopped && link.mayPass(error) && performance.now() < deadlineMs;
    let states: Record<string, number> | undefined;
    try {
      ({ states } = (
        await link.send<Wire<"QueueSummary">>({ ...get(`/queues/${link.queue}`), retry }, this.#scope)
      ).body);
    } catch (error) {
      if (error instanceof ApiError && error.code === "not-found") states = {};
    }
    return {
      states,
      unfinished:
        states && Object.entries(states).reduce((sum, [state, count]) => sum + (isFinished(state) ? 0 : count), 0),
      reason: emptyClaim["acta-reason"]?.[0] ?? "unknown",
      nextAt: dateOf(emptyClaim["acta-next-at"]?.[0]),
      limits: emptyClaim["acta-limit"] ?? [],
      otherQueues: this.#otherQueues,
      suspensions,
    };
  }
}

function mayBeHeldBack({ states, reason, nextAt, limits, suspensions }: Remainder): boolean {
  // The robot is paused.
  if (suspensions.length > 0 && !nextAt) return false;
  if (!states) return limits.length > 0;
  return reason !== "queue-paused" && reason !== "other-names" && (states.ready ?? 0) > 0;
}

function describe({ unfinished, reason, nextAt, limits, suspensions }: Remainder): string {
  const counts = unfinished === undefined ? "counts unavailable" : `${unfinished} unfinished`;
  const next = nextAt ? [`next at ${nextAt.toISOString()}`] : [];
  return [counts, `reason: ${reason}`, ...next, ...limits, ...suspensions].join("; ");
}
