// Runs handlers on the worker's own event loop, and gives up on those that do not stop.

import { AsyncResource } from "node:async_hooks";
import { ActaError, AttemptTimeoutError } from "../errors.js";
import { clearTimeout, setTimeout } from "../timers.js";
import type { Attempt } from "./attempt.js";
import { TIMED_OUT } from "./outcome.js";
import type { Pool, Runner } from "./pool.js";
import { type Routes, Run } from "./run.js";

// How long a handler keeps its slot after its job has timed out.
const PATIENCE_MS = 5000;
// How many more abandoned handlers than slots a process may have. One outage can hang every slot at once.
const SPARE_ABANDONED = 20;

/** Returns a function that calls `work` in a copy of today's context, so that it sees nothing that an earlier call has stored. */
export function freshScopes(): (work: () => void) => void {
  const root = new AsyncResource("acta.worker");
  return (work) => root.runInAsyncScope(() => new AsyncResource("acta.job").runInAsyncScope(work));
}

export class InProcess implements Runner {
  readonly #inFreshScope = freshScopes();
  readonly #abandoned = new Set<Attempt>();

  constructor(
    private readonly pool: Pool,
    private readonly session: Run["session"],
    private readonly routes: Routes,
    private readonly concurrency: number,
  ) {}

  execute(attempt: Attempt): void {
    let timer: NodeJS.Timeout | undefined;
    attempt.onStop = (reason) => {
      if (!(reason instanceof AttemptTimeoutError)) return;
      this.#inFreshScope(() => (timer ??= setTimeout(() => this.#abandon(attempt), PATIENCE_MS).unref()));
    };
    const done = () => {
      clearTimeout(timer);
      attempt.onStop = undefined;
      if (this.#abandoned.delete(attempt)) this.session.link.stuckHandlers--;
      else this.#inFreshScope(() => this.pool.finish(attempt));
    };
    this.#inFreshScope(() => void new Run(attempt, this.session, done).execute(this.routes));
  }

  #abandon(attempt: Attempt): void {
    this.#abandoned.add(attempt);
    const count = ++this.session.link.stuckHandlers;
    this.session.link.logger.warn(
      `the handler of ${attempt.id} has not stopped, so its slot goes to other jobs; abandoned handlers: ${count}`,
    );
    if (count > this.concurrency + SPARE_ABANDONED) {
      const advice = "restart it, and give the worker `isolation`, which can kill a handler";
      this.pool.fail(new ActaError(`the worker has stopped, because ${count} handlers hang; ${advice}`));
    }
    attempt.outcome = TIMED_OUT;
    this.pool.finish(attempt);
  }
}
