import { type ActaError, AttemptTimeoutError, CancelledError, LeaseLostError } from "../model/errors.js";
import { formatMoment } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { performance } from "../runtime/timers.js";
import { noteProgress } from "./blocks.js";
import { MIN_DELAY_MS } from "./freezes.js";
import { causeOf, type Facts, type Outcome, type Reason, RELEASE, settlementOf, stopped } from "./outcome.js";
import { hasReceivedSignal } from "./signals.js";
import { excuse } from "./unawaited.js";

const MIN_ESTIMATED_LEASE_MS = 300;
// A job is not begun once this fraction of its timeout has passed.
const STALE_PART = 0.2;
const MAX_SERIAL = 2 ** 31 - 1;

let attempts = 0;

const spanOf = (ms: number) => (ms > 0 ? `${Math.ceil(ms)}ms` : undefined);

/** One claim of one job: its stage, its lease, the server's clock, and what has happened to its handler. */
export class Attempt {
  readonly id: string;
  readonly fence: number;
  /** Names it in shared memory. */
  readonly serial = (attempts++ % MAX_SERIAL) + 1;
  /** How the ledger wants the job to be run. */
  readonly plan: Wire<"Plan">;
  readonly leaseMs: number;
  /** On the server's clock. */
  readonly timeoutAtMs: number | undefined;
  stage: "claimed" | "running" | "concluded" | "sent" = "claimed";
  /** Whether the ledger has said that the claim is gone. */
  lost = false;
  /** Whether it must be released instead of started, because a claim might no longer take it. */
  isHeldBack = false;
  /** Set once it is concluded. */
  outcome: Outcome | undefined;
  /** What ended the handler, if it threw. */
  error: unknown;
  /** What the ledger has made of the outcome, once that is sent. */
  receipt: Wire<"ItemResult"> | undefined;
  /** The same object for all the jobs of a shared call. */
  batch: { label: string; isLogged: boolean } | undefined;
  /** On the monotonic clock. */
  renewedAtMs: number;
  /** The id of the step whose function is running, or was when the attempt was asked to stop. */
  step: string | undefined;
  /** Hears every reason to stop, also those after the first. */
  onStop: ((reason: ActaError) => void) | undefined;
  readonly #delaysMs = { frozen: 0, blocked: 0, waited: 0 };
  #waitedAtMs = -Infinity;
  #hasLapsed = false;
  #hasChangedPlan = false;
  readonly #timeoutMs: number;
  #stopReason: ActaError | undefined;
  #thrown = false;
  #controller: AbortController | undefined;
  readonly #clockOffsetMs: number;

  /**
   * A repeated claim has renewed the lease, up to `ageMs(claimedAtMs)` after `claimedAt`. The claim was first sent at
   * `requestedAtMs`, on the monotonic clock.
   */
  constructor(
    readonly raw: Wire<"ClaimedItem">,
    receivedAtMs: number,
    ageMs: (claimedAtMs: number) => number,
    readonly requestedAtMs = receivedAtMs,
  ) {
    const claimedAtMs = Date.parse(raw.claimedAt);
    const heldForMs = Date.parse(raw.leaseExpiresAt) - claimedAtMs;
    const age = ageMs(claimedAtMs);
    this.id = raw.id;
    this.fence = raw.fence;
    this.plan = raw.plan ?? {};
    this.leaseMs = Math.max(heldForMs - age, Math.min(heldForMs, MIN_ESTIMATED_LEASE_MS));
    this.timeoutAtMs = raw.timeoutAt ? Date.parse(raw.timeoutAt) : undefined;
    this.#timeoutMs = (this.timeoutAtMs ?? Infinity) - claimedAtMs;
    this.renewedAtMs = receivedAtMs;
    this.#clockOffsetMs = claimedAtMs + age - receivedAtMs;
  }

  /** The first thing that asked it to stop. */
  get stop(): Wire<"StopCause"> | undefined {
    return causeOf(this.#stopReason);
  }

  /** The same, as the error that its handler gets. */
  get stopReason(): ActaError | undefined {
    return this.#stopReason;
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

  get mustBeAlone(): boolean {
    const { aloneUntil } = this.raw;
    return Boolean(this.plan.alone) && (!aloneUntil || this.nowMs() < Date.parse(aloneUntil));
  }

  /** Whether an earlier claim of the job has failed, was lost or was interrupted. */
  get hasEndedBadly(): boolean {
    return this.raw.attempts > 1 || Boolean(this.raw.lostLeases || this.plan.wasInterrupted);
  }

  get hasTimedOutBefore(): boolean {
    return this.raw.attempts > 1 && this.raw.exception?.code === "timeout";
  }

  /** Whether so much of its timeout has passed that the handler should not start before a new claim. */
  get isStale(): boolean {
    const passedMs = this.#timeoutMs - this.untilPartOfTimeoutMs(1);
    return this.timeoutAtMs !== undefined && passedMs >= Math.max(STALE_PART * this.#timeoutMs, MIN_DELAY_MS);
  }

  /** How long it was frozen or blocked. */
  get lostTimeMs(): number {
    return this.#delaysMs.frozen + this.#delaysMs.blocked;
  }

  /** Whether it has lost time, or has waited for the server. */
  get wasDelayed(): boolean {
    return this.lostTimeMs + this.#delaysMs.waited > 0;
  }

  /** How often the job was given back for this reason. */
  count(reason: Reason): number {
    return this.raw.interruptions?.[reason] ?? 0;
  }

  /** A request has had to wait for the server. Requests that wait at the same time count once. */
  noteOutage(waitedMs: number): void {
    if (this.#stopReason) return;
    const nowMs = performance.now();
    this.#delaysMs.waited += Math.min(waitedMs, nowMs - this.#waitedAtMs);
    this.#waitedAtMs = nowMs;
  }

  /** It has been frozen or blocked for this long, until now. */
  noteLostTime(how: "frozen" | "blocked", lostMs: number): void {
    const beganInTime = this.untilPartOfTimeoutMs(1) + lostMs > 0;
    if (beganInTime) this.#delaysMs[how] += lostMs;
  }

  /** The age of the last renewal alone shows no lapse, because a thread renews the lease while the loop is blocked. */
  noteFailedHeartbeat(sentAtMs: number): void {
    this.#hasLapsed ||= sentAtMs - this.renewedAtMs >= this.leaseMs;
  }

  /** The time until this fraction of its timeout has passed, or `Infinity`. */
  untilPartOfTimeoutMs(part: number): number {
    if (this.timeoutAtMs === undefined) return Infinity;
    return this.timeoutAtMs - (1 - part) * this.#timeoutMs - this.nowMs();
  }

  /** The server's time, whatever this machine's clock says. */
  nowMs(): number {
    return performance.now() + this.#clockOffsetMs;
  }

  /** For a handler that allows no retry. A job that was added by name has its queue's attempts. */
  forbidRetry(): void {
    const { raw, plan } = this;
    if (raw.maxAttempts <= 1 || plan.typed || plan.once) return;
    plan.once = true;
    // Child processes and the standby thread get the plan from there.
    raw.plan = plan;
    this.#hasChangedPlan = true;
  }

  begin(): void {
    if (this.stage === "claimed") this.stage = "running";
  }

  /** The first outcome stays, so a handler that was abandoned changes nothing when it returns. */
  conclude(reached: Outcome, error?: unknown): void {
    if (this.timeoutAtMs !== undefined) noteProgress();
    if (this.outcome) return;
    const outcome = reached.name === "stopped" && this.#stopReason ? stopped(this.#stopReason) : reached;
    const hasFacts = outcome.name === "failed" || outcome.name === "stopped";
    // They are fixed now, because a settle that is repeated must be identical.
    const facts =
      reached.name === "stopped" ? { ...reached.facts, step: reached.facts?.step ?? this.step } : reached.facts;
    this.outcome = hasFacts ? { ...outcome, facts: this.facts(facts) } : outcome;
    this.error = error;
    this.stage = "concluded";
  }

  /** The report for the ledger, unless nothing special has happened. `ending` is what its outcome knows. */
  facts(ending: Facts = {}): Facts | undefined {
    const { frozen, blocked, waited } = this.#delaysMs;
    const seen: Facts = {
      unstarted: this.stage === "claimed",
      stop: this.stop,
      afterSignal: hasReceivedSignal(),
      frozen: spanOf(frozen),
      blocked: spanOf(blocked),
      waited: spanOf(waited),
      leaseLapsed: this.#hasLapsed,
    };
    const special = [...Object.entries(ending), ...Object.entries(seen)].filter(([, value]) => value);
    if (special.length === 0 && !this.#hasChangedPlan) return undefined;
    return { ...Object.fromEntries(special), plan: this.raw.plan, endedAt: formatMoment(0, this.nowMs()) };
  }

  /** As JSON. */
  settlement(): string {
    return settlementOf(this, this.outcome ?? RELEASE);
  }

  noteSent(receipt: Wire<"ItemResult">): void {
    this.stage = "sent";
    this.receipt = receipt;
  }

  /** The first reason stays. */
  askToStop(reason: ActaError): void {
    excuse(reason);
    this.onStop?.(reason);
    if (this.#stopReason) return;
    this.#stopReason = reason;
    if (!this.outcome) this.#controller?.abort(reason);
  }

  timeOut(): void {
    this.askToStop(new AttemptTimeoutError(`${this.id} has timed out`));
  }

  cancel(): void {
    this.askToStop(new CancelledError(`${this.id} was cancelled`));
  }

  lose(detail: string): void {
    this.lost = true;
    this.askToStop(new LeaseLostError(`${this.id} no longer belongs to this worker: ${detail}`));
  }

  throwIfStopped(): void {
    // The timer is late if the event loop was blocked.
    if (this.untilPartOfTimeoutMs(1) <= 0) this.timeOut();
    if (!this.#stopReason) return;
    this.#thrown = true;
    throw this.#stopReason;
  }
}
