// A thread that renews a worker's leases while a handler blocks its event loop, and settles the jobs if that lasts.

import type { Worker as Thread } from "node:worker_threads";
import { messageOf } from "../model/thrown.js";
import { clearInterval, setInterval } from "../runtime/timers.js";
import type { Address } from "../transport/transport.js";
import type { Attempt } from "./attempt.js";
import { type Blame, blame, noteProgress, sharedInteger } from "./blocks.js";
import type { Call } from "./call.js";
import { endPulse } from "./freezes.js";
import type { Link } from "./link.js";
import { TIMED_OUT } from "./outcome.js";
import { STANDBY_THREAD } from "./programs.js";
import { type CalledJob, type HeldJob, sharedNowMs } from "./standby-jobs.js";
import { startThread } from "./threads.js";

export interface StandbySetUp {
  queue: string;
  robot: string;
  lease: string | undefined;
  /** Counts the worker's ticks. It stands still while the event loop is blocked. */
  ticks: Int32Array;
  tickMs: number;
  blame: Blame;
}

/** A change to the jobs that the worker holds. */
export interface Change {
  removed: [id: string, fence: number][];
  added: HeldJob[];
  /** The id of their ledger. */
  ledger: string | undefined;
}

/** Where the server is. The thread never starts a private server, so it has no address while that is not running. */
export interface Move {
  address: Address | undefined;
}

/** Asks the thread to settle these jobs and to report the worker's end. It sets `done` to 1 once the ledger knows. */
export interface Exit {
  worker: string;
  /** The body of each settle, with its queue. */
  settles: [queue: string, body: string][];
  done: Int32Array;
}

const TICK_MS = 100;
const EXIT_MS = 3000;

export class Standby {
  readonly #setUp: StandbySetUp;
  #unfollow: (() => void) | undefined;
  #closed: Promise<void> | undefined;
  readonly #removed: Change["removed"] = [];
  #started: { thread: Thread | undefined; ticker: NodeJS.Timeout } | undefined;

  constructor(
    private readonly link: Link,
    lease: string | undefined,
  ) {
    this.#setUp = { queue: link.queue, robot: link.robot, lease, ticks: sharedInteger(), tickMs: TICK_MS, blame };
  }

  /** Resolves once the thread runs, or has failed. It precedes the first claim, so that no job's time is spent on it. */
  async start(): Promise<void> {
    // Node's permission model can forbid threads. The worker's own heartbeats do not depend on this one.
    const thread = startThread(STANDBY_THREAD, this.#setUp, (error) => {
      endPulse(blame.pulse);
      this.link.logger.warn(`leases will not be renewed while the event loop is blocked: ${messageOf(error)}`);
    });
    this.#started = { thread, ticker: setInterval(() => this.#tick(), TICK_MS).unref() };
    if (!thread) return;
    const { transport } = this.link.http;
    this.#unfollow = transport.followAddress((address) => thread.postMessage({ address } satisfies Move));
    thread.ref();
    await new Promise((resolve) => thread.once("message", resolve).once("exit", resolve));
    thread.unref();
  }

  add(queue: string, attempts: readonly Attempt[], intervalMs: number): void {
    if (attempts.length === 0) return;
    const nowMs = sharedNowMs();
    const added = attempts.map((attempt): HeldJob => {
      const { id, fence, serial, raw } = attempt;
      const timeoutAtMs = nowMs + attempt.untilPartOfTimeoutMs(1);
      return { id, fence, queue, serial, plan: raw.plan, timeoutAtMs, intervalMs };
    });
    this.#post(added);
  }

  /** Keeps the thread informed of a call. It knows enough of a single job without a timeout. */
  watch(call: Call): void {
    if (call.leftMs === Infinity && !call.isShared) return;
    call.onDelay = () => this.#started?.thread?.postMessage(call.attempts.map((attempt) => describe(call, attempt)));
    call.onDelay();
  }

  /** The thread learns of it with the next change or tick. */
  remove({ id, fence }: Attempt): void {
    this.#removed.push([id, fence]);
  }

  /** An exiting process has no event loop left, so this blocks. Returns whether the ledger has taken the jobs back. */
  reportExit(settles: Exit["settles"]): boolean {
    const [thread, done] = [this.#started?.thread, sharedInteger()];
    if (!thread) return false;
    thread.postMessage({ worker: this.link.worker.id, settles, done } satisfies Exit);
    Atomics.wait(done, 0, 0, EXIT_MS);
    return Atomics.load(done, 0) === 1;
  }

  /** Resolves once the thread has ended. Until then it keeps the process alive. */
  close(): Promise<void> | undefined {
    this.#unfollow?.();
    clearInterval(this.#started?.ticker);
    return (this.#closed ??= this.#started?.thread?.terminate().then(() => endPulse(blame.pulse)));
  }

  #tick(): void {
    Atomics.add(this.#setUp.ticks, 0, 1);
    noteProgress();
    if (this.#removed.length > 0) this.#post([]);
  }

  #post(added: HeldJob[]): void {
    const change: Change = { removed: this.#removed.splice(0), added, ledger: this.link.http.ledger };
    this.#started?.thread?.postMessage(change);
  }
}

function describe(call: Call, attempt: Attempt): CalledJob {
  const { id, fence, wasDelayed } = attempt;
  // A handler that blocks the loop has begun, and its end is not known yet.
  const facts = { ...attempt.facts(call.shareOf(attempt, TIMED_OUT).facts), unstarted: undefined, endedAt: undefined };
  return { id, fence, serial: call.serial, wasDelayed, facts };
}
