import { type ActaError, AttemptTimeoutError, LeaseLostError } from "../errors.js";
import { performance } from "../timers.js";
import type { Wire } from "../wire.js";
import { MIN_BLOCK_MS, noteProgress } from "./blocks.js";
import { givenBack, type Interruption, type Outcome, type Reason, RELEASE } from "./outcome.js";

const MIN_ESTIMATED_LEASE_MS = 300;
const SUSPECT_LOST_LEASES = 2;
// A job that has lost this fraction of its timeout has not had a fair attempt.
const UNFAIR_PART = 0.2;

const AFTER_OUTAGE: Interruption = {
  reason: "outage",
  message: "the attempt timed out after it had to wait for the server",
  code: "timeout",
};
const AFTER_BLOCK: Interruption = {
  reason: "interrupted",
  message: "the attempt timed out after its process was frozen or its event loop was blocked",
  code: "timeout",
};

/** One claim of one job: its lease, the server's clock, and why its handler should stop. */
export class Attempt {
  readonly id: string;
  readonly fence: number;
  readonly leaseMs: number;
  /** On the server's clock. */
  readonly timeoutAtMs: number | undefined;
  /** On the monotonic clock. */
  renewedAtMs: number;
  lost = false;
  /** Set when the handler has ended, or will not start. */
  outcome: Outcome | undefined;
  /** What ended the handler, if it threw. */
  error: unknown;
  /** Whether it has failed because a termination signal ended a program that the handler ran. */
  isTerminated = false;
  /** The warning, if its handler has used a step's name twice. */
  reuse: string | undefined;
  /** Hears every reason to stop, also those after the first. */
  onStop: ((reason: ActaError) => void) | undefined;
  /** Set if a timeout would not be the job's own fault. */
  excuse: Interruption | undefined;
  #blockedMs = 0;
  readonly #timeoutMs: number;
  #stopReason: ActaError | undefined;
  #thrown = false;
  #controller: AbortController | undefined;
  readonly #clockOffsetMs: number;

  /** A repeated claim has renewed the lease, up to `ageMs(claimedAtMs)` after `claimedAt`. */
  constructor(
    readonly raw: Wire<"Item">,
    receivedAtMs: number,
    ageMs: (claimedAtMs: number) => number,
  ) {
    const claimedAtMs = Date.parse(raw.claimedAt ?? "");
    const heldForMs = Date.parse(raw.leaseExpiresAt ?? "") - claimedAtMs;
    const age = ageMs(claimedAtMs);
    this.id = raw.id;
    this.fence = raw.fence ?? 0;
    this.leaseMs = Math.max(heldForMs - age, Math.min(heldForMs, MIN_ESTIMATED_LEASE_MS));
    this.timeoutAtMs = raw.timeoutAt ? Date.parse(raw.timeoutAt) : undefined;
    this.#timeoutMs = (this.timeoutAtMs ?? Infinity) - claimedAtMs;
    this.renewedAtMs = receivedAtMs;
    this.#clockOffsetMs = claimedAtMs + age - receivedAtMs;
  }

  /** Made on first use, because most handlers never ask for it. */
  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (this.#stopReason) this.#controller.abort(this.#stopReason);
    }
    return this.#controller.signal;
  }

  /** Why the handler was told to stop, if it can have noticed. */
  get noticedReason(): ActaError | undefined {
    return this.#controller || this.#thrown ? this.#stopReason : undefined;
  }

  /** Whether heartbeats have failed for a whole lease, so that another worker may have the job. */
  get isInDoubt(): boolean {
    return !this.#stopReason && performance.now() - this.renewedAtMs >= this.leaseMs;
  }

  /** Whether the job may be what crashes its workers. */
  get isSuspect(): boolean {
    return (this.raw.lostLeases ?? 0) >= SUSPECT_LOST_LEASES;
  }

  get mustBeAlone(): boolean {
    const { aloneUntil } = this.raw;
    return this.isSuspect && (!aloneUntil || this.nowMs() < Date.parse(aloneUntil));
  }

  /** Whether an earlier claim of the job has failed, was lost or was interrupted. */
  get hasEndedBadly(): boolean {
    return this.raw.attempts > 1 || Boolean(this.raw.lostLeases) || this.count("interrupted") > 0;
  }

  /** Whether so much of its timeout has passed that the handler should not start before a new claim. */
  get isStale(): boolean {
    const passedMs = this.#timeoutMs - this.untilPartOfTimeoutMs(1);
    return this.timeoutAtMs !== undefined && passedMs >= Math.max(UNFAIR_PART * this.#timeoutMs, MIN_BLOCK_MS);
  }

  /** How often the job was given back for this reason. */
  count(reason: Reason): number {
    return this.raw.interruptions?.[reason] ?? 0;
  }

  noteOutage(): void {
    if (!this.#stopReason) this.excuse = AFTER_OUTAGE;
  }

  /** Something else has blocked the event loop for this long, until now. */
  noteBlock(blockedMs: number): void {
    const beganInTime = this.untilPartOfTimeoutMs(1) + blockedMs > 0;
    if (beganInTime) this.#blockedMs += blockedMs;
    if (this.#blockedMs >= UNFAIR_PART * this.#timeoutMs) this.excuse ??= AFTER_BLOCK;
  }

  /** As JSON. */
  settlement(outcome = this.outcome ?? RELEASE): string {
    return `{"id":${JSON.stringify(this.id)},"fence":${this.fence},${outcome.json.slice(1)}`;
  }

  /** The time until this fraction of its timeout has passed, or `Infinity`. */
  untilPartOfTimeoutMs(part: number): number {
    if (this.timeoutAtMs === undefined) return Infinity;
    return this.timeoutAtMs - (1 - part) * this.#timeoutMs - this.nowMs();
  }

  /** The first outcome stays, so a handler that was abandoned changes nothing when it returns. */
  conclude(outcome: Outcome, error?: unknown): void {
    if (this.timeoutAtMs !== undefined) noteProgress();
    if (this.outcome) return;
    // A job that is not retryable fails even with an excuse, because its handler may have done its work.
    this.outcome = outcome.isTimeout && this.excuse && this.raw.retryable ? givenBack(this.excuse) : outcome;
    this.error = error;
  }

  /** The server's time, whatever this machine's clock says. */
  nowMs(): number {
    return performance.now() + this.#clockOffsetMs;
  }

  get stopReason(): ActaError | undefined {
    return this.#stopReason;
  }

  /** The first reason stays. */
  stop(reason: ActaError): void {
    this.onStop?.(reason);
    if (this.#stopReason) return;
    this.#stopReason = reason;
    if (!this.outcome) this.#controller?.abort(reason);
  }

  timeOut(): void {
    this.stop(new AttemptTimeoutError(`${this.id} has timed out`));
  }

  lose(detail: string): void {
    this.lost = true;
    this.stop(new LeaseLostError(`${this.id} no longer belongs to this worker: ${detail}`));
  }

  throwIfStopped(): void {
    // The timer is late if the event loop was blocked.
    if (this.untilPartOfTimeoutMs(1) <= 0) this.timeOut();
    if (!this.#stopReason) return;
    this.#thrown = true;
    throw this.#stopReason;
  }
}
