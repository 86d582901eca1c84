// Runs handlers on the worker's own event loop, and gives up on those that do not stop.

import { AsyncResource } from "node:async_hooks";
import { ActaError } from "../errors.js";
import { clearTimeout, setTimeout } from "../timers.js";
import { runAs } from "./blocks.js";
import { type Call, PATIENCE_MS } from "./call.js";
import { execute } from "./execute.js";
import type { Pool, Runner } from "./pool.js";
import type { Standby } from "./standby.js";

// How many more abandoned handlers than slots a process may have. One outage can hang every slot at once.
const SPARE_ABANDONED = 20;

/**
 * Returns a function that calls `work` in a copy of the context that is current now, so that it sees nothing that an
 * earlier call has stored.
 */
export function freshScopes(): (work: () => void) => void {
  const root = new AsyncResource("acta.worker");
  return (work) => root.runInAsyncScope(() => new AsyncResource("acta.job").runInAsyncScope(work));
}

export class InProcess implements Runner {
  readonly #inFreshScope = freshScopes();
  readonly #abandoned = new Set<Call>();

  constructor(
    private readonly pool: Pool,
    private readonly concurrency: number,
    private readonly standby: Standby,
  ) {}

  execute(call: Call): void {
    let timer: NodeJS.Timeout | undefined;
    const onTimeout = () => {
      if (call.isShared) return this.#abandon(call);
      this.pool.settleEarly(call);
      timer = setTimeout(() => this.#abandon(call), PATIENCE_MS).unref();
    };
    const cancel = call.enforceTimeout(() => this.#inFreshScope(onTimeout));
    const done = () => {
      cancel();
      clearTimeout(timer);
      if (this.#abandoned.delete(call)) call.queueWorker.link.worker.stuckHandlers--;
      else this.#inFreshScope(() => this.pool.finish(call));
    };
    this.standby.watch(call);
    this.#inFreshScope(() => void runAs(call, () => execute(call)).then(done));
  }

  #abandon(call: Call): void {
    const { worker, logger } = call.queueWorker.link;
    this.#abandoned.add(call);
    const count = ++worker.stuckHandlers;
    logger.warn(
      `the handler of ${call.label} has not stopped, so its slot goes to other jobs; abandoned handlers: ${count}`,
    );
    if (count > this.concurrency + SPARE_ABANDONED) {
      const advice = "restart it, and give the worker `isolation`, which can kill a handler";
      this.pool.fail(new ActaError(`the worker has stopped, because ${count} handlers hang; ${advice}`));
    }
    this.pool.finish(call);
  }
}
