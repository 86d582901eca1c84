// A worker's health probe. It answers from a thread, because a handler may block the event loop.

import type { Server } from "node:http";
import type { Worker as Thread } from "node:worker_threads";
import { ActaError } from "../../model/errors.js";
import { messageOf } from "../../model/thrown.js";
import type { Logger } from "../../runtime/logger.js";
import { clearInterval, setInterval } from "../../runtime/timers.js";
import { HEALTH_THREAD } from "../programs.js";
import { startThread } from "../threads.js";
import type { ProbeAddress } from "./address.js";
import { type ProbeSetUp, serve } from "./server.js";

const TICK_MS = 100;
const STALL_MS = 30_000;

export class Probe {
  readonly #setUp: ProbeSetUp;
  #ticker: NodeJS.Timeout | undefined;
  #thread: Thread | undefined;
  #server: Server | undefined;

  constructor(
    address: ProbeAddress,
    concurrency: number,
    private readonly countStuck: () => number,
    stallMs = STALL_MS,
  ) {
    const tickedAt = new BigInt64Array(new SharedArrayBuffer(8));
    this.#setUp = { address, concurrency, stallMs, tickedAt, stuck: new Int32Array(new SharedArrayBuffer(4)) };
  }

  /** Call `close` afterwards, even if this rejects. */
  async listen(logger: Logger): Promise<void> {
    this.#tick();
    // It also keeps the process alive while the thread starts.
    this.#ticker = setInterval(() => this.#tick(), TICK_MS);
    const refusal = await new Promise<string | undefined>((resolve) => {
      // Node's permission model can prevent the thread.
      this.#thread = startThread(HEALTH_THREAD, this.#setUp, (error) => {
        logger.warn(`the health probe will not answer while the event loop is blocked: ${messageOf(error)}`);
        this.#server = serve(this.#setUp, resolve);
      })?.once("message", resolve);
    });
    if (refusal === undefined) return;
    const { host, port } = this.#setUp.address;
    throw new ActaError(`the health probe cannot listen on port ${port} of ${host}: ${refusal}`);
  }

  /** Resolves once the port is free. */
  async close(): Promise<void> {
    await this.#thread?.terminate();
    this.#server?.close().closeAllConnections();
    clearInterval(this.#ticker);
  }

  #tick(): void {
    Atomics.store(this.#setUp.tickedAt, 0, process.hrtime.bigint());
    Atomics.store(this.#setUp.stuck, 0, this.countStuck());
  }
}
