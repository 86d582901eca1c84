// A thread that renews a worker's leases while a handler blocks its event loop.

import { join } from "node:path";
import type { Worker as Thread } from "node:worker_threads";
import { messageOf } from "../errors.js";
import type { Logger } from "../logger.js";
import { clearInterval, setInterval } from "../timers.js";
import type { Address } from "../transport.js";
import type { Attempt } from "./attempt.js";
import type { Link } from "./link.js";
import { FOLDER, startThread } from "./threads.js";

export interface StandbySetUp {
  address: Address;
  queue: string;
  robot: string;
  lease: string | undefined;
  /** Counts the worker's ticks. It stands still while the event loop is blocked. */
  ticks: Int32Array;
}

/** A change to the jobs that the worker holds. A job is its id and its fence. */
export interface Change {
  removed: [string, number][];
  added: [string, number][];
  /** How often the added ones need a heartbeat. */
  intervalMs: number;
}

export const TICK_MS = 100;

export class Standby {
  readonly #setUp: StandbySetUp;
  readonly #logger: Logger;
  #removed: Change["removed"] = [];
  #started: { thread: Thread | undefined; ticker: NodeJS.Timeout } | undefined;

  constructor({ queue, robot, logger }: Link, address: Address, lease: string | undefined) {
    this.#setUp = { address, queue, robot, lease, ticks: new Int32Array(new SharedArrayBuffer(4)) };
    this.#logger = logger;
  }

  add(attempts: readonly Attempt[], intervalMs: number): void {
    if (attempts.length === 0) return;
    this.#started ??= { thread: this.#startThread(), ticker: setInterval(() => this.#tick(), TICK_MS).unref() };
    this.#post(
      attempts.map(({ id, fence }) => [id, fence]),
      intervalMs,
    );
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
    if (this.#removed.length > 0) this.#post([], Infinity);
  }

  #post(added: Change["added"], intervalMs: number): void {
    this.#started?.thread?.postMessage({ removed: this.#removed, added, intervalMs } satisfies Change);
    this.#removed = [];
  }

  /** A bundler or Node's permission model can prevent it. The worker's own heartbeats do not depend on it. */
  #startThread(): Thread | undefined {
    return startThread(join(FOLDER, "standby-thread.js"), { workerData: this.#setUp }, (error) =>
      this.#logger.warn(`leases will not be renewed while the event loop is blocked: ${messageOf(error)}`),
    );
  }
}
