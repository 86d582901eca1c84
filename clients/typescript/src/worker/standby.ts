// A thread that renews a worker's leases while a handler blocks its event loop, and reports that handler's timeout.

import type { Worker as Thread } from "node:worker_threads";
import type { Logger } from "../logger.js";
import { messageOf } from "../thrown.js";
import { clearInterval, setInterval } from "../timers.js";
import type { Address } from "../transport.js";
import type { Attempt } from "./attempt.js";
import { type Blame, blame, noteProgress, sharedInteger } from "./blocks.js";
import type { Call } from "./call.js";
import type { Link } from "./link.js";
import { TIMED_OUT } from "./outcome.js";
import { STANDBY_THREAD } from "./programs.js";
import { startThread } from "./threads.js";

export interface StandbySetUp {
  address: Address;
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
  added: [id: string, fence: number, queue: string][];
  /** How often the added ones need a heartbeat. */
  intervalMs: number;
}

/** What to send if a call blocks the event loop past its timeout. */
export interface Deadline {
  /** Its first job. */
  id: string;
  fence: number;
  serial: number;
  /** By `process.hrtime`, which all threads share. */
  atNs: number;
  settlements: string;
}

const TICK_MS = 100;

export class Standby {
  readonly #setUp: StandbySetUp;
  readonly #logger: Logger;
  #removed: Change["removed"] = [];
  #started: { thread: Thread | undefined; ticker: NodeJS.Timeout } | undefined;

  constructor({ queue, robot, logger }: Link, address: Address, lease: string | undefined) {
    this.#setUp = { address, queue, robot, lease, ticks: sharedInteger(), tickMs: TICK_MS, blame };
    this.#logger = logger;
  }

  add(queue: string, attempts: readonly Attempt[], intervalMs: number): void {
    if (attempts.length === 0) return;
    this.#started ??= { thread: this.#startThread(), ticker: setInterval(() => this.#tick(), TICK_MS).unref() };
    this.#post(
      attempts.map(({ id, fence }) => [id, fence, queue]),
      intervalMs,
    );
  }

  watch(call: Call): void {
    const { first, attempts, serial, leftMs } = call;
    if (leftMs === Infinity) return;
    this.#started?.thread?.postMessage({
      id: first.id,
      fence: first.fence,
      serial,
      atNs: Number(process.hrtime.bigint()) + leftMs * 1e6,
      settlements: attempts.map((attempt) => attempt.settlement(call.shareOf(attempt, TIMED_OUT))).join(),
    } satisfies Deadline);
  }

  /** The thread learns of it with the next change or tick. */
  remove({ id, fence }: Attempt): void {
    this.#removed.push([id, fence]);
  }

  close(): void {
    clearInterval(this.#started?.ticker);
    void this.#started?.thread?.terminate();
  }

  #tick(): void {
    Atomics.add(this.#setUp.ticks, 0, 1);
    noteProgress();
    if (this.#removed.length > 0) this.#post([], Infinity);
  }

  #post(added: Change["added"], intervalMs: number): void {
    this.#started?.thread?.postMessage({ removed: this.#removed, added, intervalMs } satisfies Change);
    this.#removed = [];
  }

  /** Node's permission model can forbid threads. The worker's own heartbeats do not depend on this one. */
  #startThread(): Thread | undefined {
    return startThread(STANDBY_THREAD, this.#setUp, (error) =>
      this.#logger.warn(`leases will not be renewed while the event loop is blocked: ${messageOf(error)}`),
    );
  }
}
