// Waits for a job to change, on the server.

import { isFinished, type Job, toJob } from "../model/job.js";
import type { Wire } from "../model/wire.js";
import { pause, type Scope } from "../runtime/bounds.js";
import { performance } from "../runtime/timers.js";
import { get, type Http, type Request } from "../transport/http.js";

// With the time that a silent connection gets, this stays within that of an ordinary try.
const LONG_POLL_MS = 20_000;
const FIRST_PAUSE_MS = 10;
const MAX_PAUSE_MS = 1000;

export class Watch {
  /** The version of the job that the server sent last. It holds the next request until the job has another. */
  #version: string | undefined;
  #last: { summary: string; obstacle: string } | undefined;
  #pauseMs = FIRST_PAUSE_MS;

  constructor(
    private readonly http: Http,
    private readonly path: string,
    private readonly headers?: Request["headers"],
  ) {}

  /** The job as it is at the first call, and then as soon as it differs from the one returned last. */
  async next(scope: Scope): Promise<Job> {
    for (;;) {
      scope.obstacle = this.#last?.obstacle;
      const sentAtMs = performance.now();
      const { body, headers } = await this.http.send<Wire<"Item">>(this.#request(), scope);
      const job = toJob(body, this.http.cipher);
      const summary = JSON.stringify([job.state, job.attempts, job.progress]);
      const isNew = summary !== this.#last?.summary;
      this.#version = headers["acta-version"];
      this.#last = { summary, obstacle: `${job.id} is still ${job.status}` };
      if (isNew || isFinished(job.state)) return job;
      await this.#pace(scope, sentAtMs);
    }
  }

  #request(): Request {
    const { path, headers } = this;
    if (this.#version === undefined) return { ...get(path), headers };
    return { ...get(path, { wait: `${LONG_POLL_MS}ms`, seen: this.#version }), headers, heldMs: LONG_POLL_MS };
  }

  /** Spaces out requests that are answered at once, as by a server that is shutting down. */
  async #pace(scope: Scope, sinceMs: number): Promise<void> {
    const leftMs = sinceMs + this.#pauseMs - performance.now();
    if (leftMs <= 0) return;
    scope.obstacle = this.#last?.obstacle;
    this.#pauseMs = Math.min(this.#pauseMs * 1.5, MAX_PAUSE_MS);
    await pause(leftMs, scope.signal);
  }
}
