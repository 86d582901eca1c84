// Runs handlers on the worker's own event loop, and gives up on those that do not stop.

import { AsyncResource } from "node:async_hooks";
import { ActaError } from "../model/errors.js";
import { clearTimeout, performance, setTimeout } from "../runtime/timers.js";
import { runAs } from "./blocks.js";
import { type Call, PATIENCE_MS } from "./call.js";
import { execute } from "./execute.js";
import { nameOf, origin } from "./origin.js";
import type { Pool, Runner } from "./pool.js";
import type { Standby } from "./standby.js";

// How many more abandoned handlers than slots a process may have. One outage can hang every slot at once.
const SPARE_ABANDONED = 20;
// A job lets others go first for at most this fraction of its time, and for at most this long.
const HEAD_START_PART = 0.1;
const HEAD_START_MS = 5000;

/**
 * Returns a function that calls `work` in a copy of the context that is current now, so that it sees nothing that an
 * earlier call has stored.
 */
export function freshScopes(): (work: () => void) => void {
  const root = new AsyncResource("acta.worker");
  return (work) => root.runInAsyncScope(() => new AsyncResource("acta.job").runInAsyncScope(work));
}

/**
 * A job that has timed out may have blocked the loop. The jobs that were given back for that are often claimed together
 * with its retry, and would be interrupted by each one.
 */
async function letInterruptedGoFirst({ attempts, queueWorker, leftMs }: Call): Promise<void> {
  const endMs = performance.now() + Math.min(leftMs * HEAD_START_PART, HEAD_START_MS);
  const { held } = queueWorker.leases;
  const others = [...held].filter(
    (each) => each.plan.wasInterrupted && !each.hasTimedOutBefore && !attempts.includes(each),
  );
  while (others.some((each) => held.has(each)) && performance.now() < endMs)
    await new Promise((resume) => setTimeout(resume, 10));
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
    const abandon = () => {
      unwatch();
      this.#abandon(call);
    };
    const abandonLater = () => void (timer ??= setTimeout(abandon, PATIENCE_MS).unref());
    const onTimeout = () => {
      if (call.isShared) return abandon();
      this.pool.settleEarly(call);
      abandonLater();
    };
    const cancel = call.enforceTimeout(() => this.#inFreshScope(onTimeout));
    call.onLost = () => this.#inFreshScope(abandonLater);
    const unwatch = () => {
      cancel();
      clearTimeout(timer);
      call.onLost = undefined;
    };
    const done = () => {
      unwatch();
      if (this.#abandoned.delete(call)) call.queueWorker.link.worker.stuckHandlers--;
      else this.#inFreshScope(() => this.pool.finish(call));
    };
    this.standby.watch(call);
    const work = () => origin.run(nameOf(call), execute, call);
    const start = () => this.#inFreshScope(() => void runAs(call, work).then(done));
    // A last attempt may need all its time.
    const { hasTimedOutBefore, raw } = call.first;
    if (hasTimedOutBefore && raw.attempts < raw.maxAttempts) void letInterruptedGoFirst(call).then(start);
    else start();
  }

  #abandon(call: Call): void {
    const { worker, logger } = call.queueWorker.link;
    call.endUnstopped();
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
