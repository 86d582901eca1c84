// The jobs that a standby thread knows, and what it settles for them while the event loop stays blocked.

import type { Wire } from "../model/wire.js";
import { failed, type Outcome, TIMED_OUT, withFacts } from "./outcome.js";

/** A loop that is blocked for longer may never go on. Its jobs are then left to other workers. */
export const MAX_BLOCK_MS = 5 * 60_000;
// How long after a timeout the loop may still go on, and deliver a result. The lease ends 10 seconds after the timeout.
const OVERTIME_MS = 5000;

const BLOCKED = failed({ kind: "system", message: "the worker's event loop stayed blocked", code: "blocked" });

export interface HeldJob {
  id: string;
  fence: number;
  queue: string;
  /** That of its attempt, or of the call that it shares. */
  serial: number;
  plan: Wire<"Plan"> | undefined;
  /** By `sharedNowMs`, or `Infinity`. */
  timeoutAtMs: number;
  /** How often it needs a heartbeat. */
  intervalMs: number;
}

/** What is known of a job whose handler has been called. */
export interface CalledJob extends Pick<HeldJob, "id" | "fence" | "serial"> {
  /** Whether it has lost time, or has waited for the server. */
  wasDelayed: boolean;
  /** The facts of its timeout. */
  facts: Wire<"RunFacts">;
}

export interface Block {
  /** The call that is at fault, or 0 if that is unknown. */
  serial: number;
  blockedMs: number;
  /** How long the whole process has stood still besides. */
  frozenMs: number;
}

export interface Ending {
  job: HeldJob;
  outcome: Outcome;
}

type KnownJob = HeldJob & Partial<CalledJob> & { isSettled?: boolean };

/** A clock that all threads share. */
export const sharedNowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export class StandbyJobs {
  readonly #jobs = new Map<string, KnownJob>();

  get unsettled(): KnownJob[] {
    return [...this.#jobs.values()].filter(({ isSettled }) => !isSettled);
  }

  add(job: HeldJob): void {
    this.#jobs.set(`${job.id} ${job.fence}`, job);
  }

  remove(id: string, fence: number): void {
    this.#jobs.delete(`${id} ${fence}`);
  }

  update(called: CalledJob): void {
    const job = this.#jobs.get(`${called.id} ${called.fence}`);
    if (job) Object.assign(job, called);
  }

  /** The jobs of the call that blocks the loop, once it has passed its timeout. */
  takeTimedOut(block: Block, nowMs: number): Ending[] {
    const jobs = this.unsettled.filter(({ serial }) => serial === block.serial);
    const wasDelayed = block.frozenMs > 0 || jobs.some((job) => job.wasDelayed);
    if (nowMs < this.#timeoutOf(block) + (wasDelayed ? OVERTIME_MS : 0)) return [];
    return take(jobs, ({ facts }) => {
      const frozenMs = Math.ceil(block.frozenMs) + parseInt(facts?.frozen ?? "0");
      return withFacts(TIMED_OUT, { ...facts, frozen: frozenMs > 0 ? `${frozenMs}ms` : undefined });
    });
  }

  /** The other jobs, once they should wait for the loop no longer. */
  takeNeighbours(block: Block, nowMs: number): Ending[] {
    if (block.blockedMs < OVERTIME_MS) return [];
    const isCulpritOverdue = nowMs >= this.#timeoutOf(block) + OVERTIME_MS;
    const isDue = ({ timeoutAtMs, plan }: HeldJob) =>
      block.blockedMs >= MAX_BLOCK_MS ||
      nowMs >= timeoutAtMs + OVERTIME_MS ||
      // The loop may yet go on, so a job that must not run twice stays for as long as it can.
      (isCulpritOverdue && !plan?.once);
    const jobs = this.unsettled.filter(
      (job) => job.serial !== block.serial && !job.plan?.oftenInterrupted && isDue(job),
    );
    const blocked = `${Math.ceil(block.blockedMs)}ms`;
    return take(jobs, ({ plan }) => withFacts(BLOCKED, { plan, origin: "worker", blocked }));
  }

  #timeoutOf({ serial }: Block): number {
    let leastMs = Infinity;
    for (const job of this.#jobs.values()) if (job.serial === serial) leastMs = Math.min(leastMs, job.timeoutAtMs);
    return leastMs;
  }
}

function take(jobs: KnownJob[], outcomeOf: (job: KnownJob) => Outcome): Ending[] {
  for (const job of jobs) job.isSettled = true;
  return jobs.map((job) => ({ job, outcome: outcomeOf(job) }));
}
