import { hostname } from "node:os";
import { ApiError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import type { Wire } from "../model/wire.js";
import type { Scope } from "../runtime/bounds.js";
import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import type { Request } from "../transport/http.js";
import { VERSION } from "../version.js";
import type { Attempt } from "./attempt.js";
import { CLAIMS_AHEAD, type Link, NO_RETRY } from "./link.js";

export interface Terms {
  lease: string | undefined;
  /** The job names to claim, or all. */
  names: string[] | undefined;
  concurrency: number;
}

/** Renews the leases while the event loop is blocked, so it must know which jobs are held. */
interface StandbyRenewer {
  add(queue: string, attempts: readonly Attempt[], intervalMs: number): void;
  remove(attempt: Attempt): void;
}

// Heartbeats also fetch cancel requests, so they are frequent even under a long lease.
export const MAX_INTERVAL_MS = 5000;
const MIN_INTERVAL_MS = 20;
// A heartbeat that hangs must leave time for another before the lease ends.
export const MIN_TRY_MS = 2000;
// After this many heartbeats without an answer, the server is taken for slow rather than frozen.
const SHORT_TRIES = 4;
const MAX_TRY_MS = 16_000;
export const MAX_PER_REQUEST = 10_000;

/** The jobs that a worker holds, and the heartbeats that keep them. One timer serves all. */
export class Leases {
  readonly held = new Set<Attempt>();
  readonly #suspects = new Set<Attempt>();
  #worker: Wire<"WorkerInfo"> | undefined;
  #standby: StandbyRenewer | undefined;
  #timer: NodeJS.Timeout | undefined;
  #dueAtMs = Infinity;
  #beating = false;
  #warned = false;
  /** How many heartbeats have timed out since the last quick answer. */
  #silences = 0;
  #mayBeListedAsStuck = false;

  constructor(
    private readonly link: Link,
    private readonly lease: string | undefined,
  ) {}

  /** Lists the worker, and begins the heartbeats. A child process leaves that to its parent. */
  start({ names, concurrency }: Terms, standby: StandbyRenewer | undefined): void {
    this.#standby = standby;
    this.#worker = { host: hostname(), pid: process.pid, version: `typescript-${VERSION}`, concurrency, names };
    this.#schedule(performance.now());
  }

  /** Whether it holds a job that must still run alone. */
  get hasSuspect(): boolean {
    return [...this.#suspects].some(({ mustBeAlone }) => mustBeAlone);
  }

  hold(attempts: readonly Attempt[]): void {
    for (const attempt of attempts) {
      this.held.add(attempt);
      if (attempt.plan.alone) this.#suspects.add(attempt);
    }
    const interval = intervalMs(attempts);
    this.#standby?.add(this.link.queue, attempts, interval);
    this.#schedule(performance.now() + interval);
  }

  drop(attempt: Attempt): void {
    this.#suspects.delete(attempt);
    if (this.held.delete(attempt)) this.#standby?.remove(attempt);
  }

  lose(attempt: Attempt, detail: string): void {
    this.drop(attempt);
    if (attempt.lost) return;
    this.link.logger.warn(`lost ${attempt.id}, so its outcome will not be recorded: ${detail}`);
    attempt.lose(detail);
  }

  /** Sends one heartbeat, stops the attempts that were lost or cancelled, and marks those that are held back. */
  async renew(
    attempts: readonly Attempt[],
    options: Pick<Request, "retry" | "tryMs" | "onOutage"> = {},
    scope?: Scope,
  ): Promise<void> {
    const { queue, robot, closed } = this.link;
    const { stuckHandlers } = this.link.worker;
    const body: Wire<"HeartbeatRequest"> = {
      robot,
      items: attempts.map(({ id, fence }) => ({ id, fence })),
      lease: this.lease,
      worker: this.#worker && { ...this.#worker, stopped: closed },
    };
    const sentAtMs = performance.now();
    const tellsStuck = (this.#mayBeListedAsStuck ||= stuckHandlers > 0);
    const hasWaiting = this.link.claimsAhead && attempts.some(({ stage }) => stage === "claimed");
    const request: Request = {
      method: "POST",
      path: `/queues/${queue}/heartbeat`,
      body: JSON.stringify(body),
      headers: {
        "acta-worker": this.link.worker.id,
        ...(tellsStuck && { "acta-stuck-handlers": String(stuckHandlers) }),
        ...(hasWaiting && CLAIMS_AHEAD),
      },
      ...options,
    };
    const reply = await this.link.sendUntraced<Wire<"Renewed">>(request, scope).catch((error: unknown) => {
      // The first enqueue creates the queue. The next heartbeat after that lists the worker.
      const isMissing = error instanceof ApiError && error.code === "not-found";
      if (!(isMissing && attempts.length === 0)) throw error;
    });
    if (tellsStuck) this.#mayBeListedAsStuck = stuckHandlers > 0;
    attempts.forEach((attempt, index) => {
      const result = reply?.body.results[index];
      if (!result) return;
      if (!result.fault) {
        attempt.renewedAtMs = sentAtMs;
        if (result.cancelRequested) attempt.cancel();
      } else if (!attempt.outcome) {
        // With an outcome, its own settle may have overtaken this heartbeat.
        this.lose(attempt, result.detail ?? result.fault);
      }
    });
    if (hasWaiting) this.#holdBack(attempts.filter((_, index) => reply?.body.results[index]?.heldBack));
  }

  /** Asks at once whether these jobs are held back. Without an answer they are, which leaves it to a new claim. */
  async recheck(attempts: readonly Attempt[]): Promise<void> {
    await this.#renewOnce(attempts, MAX_INTERVAL_MS).catch((error: unknown) => {
      this.#warn(error);
      this.#holdBack(attempts);
    });
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #holdBack(attempts: readonly Attempt[]): void {
    const unstarted = attempts.filter(({ stage }) => stage === "claimed");
    for (const attempt of unstarted) attempt.isHeldBack = true;
    if (unstarted.length > 0) this.link.worker.onHeldBack?.();
  }

  #schedule(dueAtMs: number): void {
    if (dueAtMs >= this.#dueAtMs) return;
    this.#dueAtMs = dueAtMs;
    if (!this.#beating) this.#arm();
  }

  #arm(): void {
    clearTimeout(this.#timer);
    if (!this.link.closed)
      this.#timer = setTimeout(() => void this.#beat(), Math.max(this.#dueAtMs - performance.now(), 0));
  }

  async #beat(): Promise<void> {
    const attempts = [...this.held];
    const interval = intervalMs(attempts);
    this.#beating = true;
    const sentAtMs = performance.now();
    this.#dueAtMs = sentAtMs + interval;
    const tryMs = Math.min(MIN_TRY_MS * 2 ** Math.max(this.#silences + 1 - SHORT_TRIES, 0), MAX_TRY_MS);
    const tookAtLeast = (ms: number) => performance.now() - sentAtMs >= ms;
    try {
      await this.#renewOnce(attempts, tryMs);
      this.#warned = false;
      if (!tookAtLeast(MIN_TRY_MS)) this.#silences = 0;
    } catch (error) {
      for (const attempt of this.held) attempt.noteFailedHeartbeat(sentAtMs);
      // The next try may reach another server, so it follows at once.
      const wasSilent = tookAtLeast(tryMs);
      if (wasSilent) this.#dueAtMs = sentAtMs;
      if (!wasSilent || this.#silences++ > 0) this.#warn(error);
    }
    this.#beating = false;
    this.#arm();
  }

  /** Renews any number of leases, without a retry. */
  async #renewOnce(attempts: readonly Attempt[], tryMs: number): Promise<void> {
    const left = [...attempts];
    do {
      await this.renew(left.splice(0, MAX_PER_REQUEST), { retry: NO_RETRY, tryMs });
    } while (left.length > 0);
  }

  #warn(error: unknown): void {
    if (!this.#warned && !this.link.closed) this.link.logger.warn(`a heartbeat failed: ${messageOf(error)}`);
    this.#warned = true;
  }
}

function intervalMs(attempts: readonly Attempt[]): number {
  const third = attempts.reduce((least, { leaseMs }) => Math.min(least, leaseMs / 3), MAX_INTERVAL_MS);
  return Math.max(third, MIN_INTERVAL_MS);
}
