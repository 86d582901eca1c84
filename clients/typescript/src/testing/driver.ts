// Runs workers' handlers one at a time for a test, and moves the server's clock between them.

import { onAbort } from "../bounds.js";
import { ActaError, refuseUnknown, ValidationError } from "../errors.js";
import { get, type Http } from "../http.js";
import { isFinished, toJob } from "../job.js";
import { checkFlag } from "../names.js";
import { performance } from "../timers.js";
import type { Wire } from "../wire.js";
import type { Attempt } from "../worker/attempt.js";
import { Link, NO_RETRY } from "../worker/link.js";
import { RELEASE } from "../worker/outcome.js";
import { type Routes, Run } from "../worker/run.js";
import { Session } from "../worker/session.js";
import { Worker } from "../worker/worker.js";
import type { Clock } from "./clock.js";

export type Workers = Worker | readonly Worker[];

export interface TestRunOptions {
  /** Go on after a handler has failed, so that the job is retried. By default the call rejects with the handler's error. */
  recordFailures?: boolean | undefined;
}

/** One run of a handler. */
export interface TestRun {
  id: string;
  name: string | undefined;
  /** When it began, on the server's clock. */
  at: Date;
  outcome: "succeeded" | "failed" | "cancelled" | "waiting";
  /** What a handler that failed has thrown. */
  error: unknown;
}

/** @internal */
export interface Bench {
  http: Http;
  clock: Clock;
  /** Aborted when the server is stopped. */
  stopped: AbortSignal;
}

const MAX_RUNS = 10_000;
const MAX_MOVES = 10_000;
// A handler that rests at a breakpoint sends no heartbeats.
const LEASE = "1d";
const ROBOT = "test";
const ONE_TRY = { retry: NO_RETRY };

/** @internal */
export class Driver {
  readonly #bench: Bench;
  readonly #recordsFailures: boolean;
  readonly #workers: { session: Session; routes: Routes }[];
  readonly #runs: TestRun[] = [];

  /** Lends a driver to `work`, and returns the runs that it has made. */
  static async use(
    bench: Bench,
    workers: Workers,
    options: TestRunOptions,
    work: (driver: Driver) => Promise<unknown>,
  ): Promise<TestRun[]> {
    bench.stopped.throwIfAborted();
    const driver = new Driver(bench, workers, options);
    const sessions = driver.#workers.map(({ session }) => session);
    // A test that has timed out leaves its handler behind, whose requests and heartbeats would keep the process alive.
    const abandon = () => {
      for (const { link, leases } of sessions) {
        link.close();
        leases.stop();
      }
    };
    const forget = onAbort(bench.stopped, abandon);
    try {
      await work(driver);
      return driver.#runs;
    } finally {
      forget();
      if (!bench.stopped.aborted) await Promise.all(sessions.map((session) => session.close()));
    }
  }

  private constructor(bench: Bench, workers: Workers, options: TestRunOptions) {
    refuseUnknown(options, ["recordFailures"]);
    this.#bench = bench;
    this.#recordsFailures = checkFlag("recordFailures", options.recordFailures ?? false);
    // All are checked before any has a session.
    const checked = [workers].flat().map((worker) => partsOf(worker, bench.http));
    this.#workers = checked.map(({ http, queue, names, routes }) => {
      return { session: new Session(new Link(http, queue, ROBOT), { lease: LEASE, names, concurrency: 1 }), routes };
    });
  }

  /** Moves the clock to `toMs`, if given, and runs jobs until none is due. Returns when something next is, or `Infinity`. */
  async runDue(toMs?: number): Promise<number> {
    const { clock } = this.#bench;
    const limit = this.#runs.length + MAX_RUNS;
    for (;;) {
      const reading = clock.isMovable ? await clock.move(toMs) : undefined;
      const before = this.#runs.length;
      for (const { session, routes } of this.#workers) await this.#drain(session, routes, limit);
      if (this.#runs.length > before) continue;
      return Math.min(reading?.nextTickMs ?? Infinity, ...this.#workers.map(({ session }) => nextAtMs(session)));
    }
  }

  async skip(durationMs: number): Promise<void> {
    const startedAtMs = performance.now();
    const { nowMs } = await this.#bench.clock.move();
    // The server's clock also runs while handlers do. If that counted, a skip would fall short of a sleep of equal length.
    const endMs = () => Math.ceil(nowMs + durationMs + performance.now() - startedAtMs);
    for (let nextMs = await this.runDue(); nextMs < endMs();) nextMs = await this.runDue(nextMs);
    await this.runDue(endMs());
  }

  async skipUntilFinished(path: string): Promise<void> {
    const { http, clock } = this.#bench;
    await clock.move();
    let nextMs = await this.runDue();
    for (let moves = 0; ; moves++) {
      const { id, state } = toJob(await http.call<Wire<"Item">>(get(path), {}));
      if (isFinished(state)) return;
      if (nextMs === Infinity || moves === MAX_MOVES) {
        const why =
          nextMs === Infinity ? "these workers have nothing due at any time" : `the clock has moved ${moves} times`;
        throw new ActaError(`${id} has not finished, and ${why}. It is ${state}: ${await this.#explain(path)}`);
      }
      nextMs = await this.runDue(nextMs);
    }
  }

  async #drain(session: Session, routes: Routes, limit: number): Promise<void> {
    for (;;) {
      const [attempt] = await session.claim(1, 0, ONE_TRY);
      if (!attempt) return;
      if (this.#runs.length === limit) {
        attempt.outcome = RELEASE;
        throw new ActaError(
          `jobs are still due after ${MAX_RUNS} runs, such as ${attempt.id}; does a handler add jobs without end?`,
        );
      }
      const thrown = await new Promise(
        (done) => void new Run(attempt, session, (_, error) => done(error)).execute(routes),
      );
      await session.settle([attempt], 0, ONE_TRY);
      const run = toTestRun(attempt, thrown);
      this.#runs.push(run);
      if (run.outcome === "failed" && !this.#recordsFailures) throw run.error;
    }
  }

  async #explain(path: string): Promise<string> {
    const { causes = [], advice } = await this.#bench.http.call<Wire<"Diagnosis">>(get(`${path}/explanation`), {});
    return [...causes.map(({ message }) => message), advice].filter(Boolean).join("; ");
  }
}

function partsOf(worker: Worker, server: Http) {
  if (!(worker instanceof Worker))
    throw new ValidationError("expected a worker from client.worker(), or a list of them");
  const { http, routes } = worker.parts();
  const [its, ours] = [http.address().url, server.address().url];
  // Its handlers probably use the same client, and would add jobs to a real ledger.
  if (its !== ours) {
    throw new ValidationError(
      `the worker of ${worker.queue} is connected to ${its}, not to this test server; make it from the server's client, ` +
        `or set ACTA_URL to the server's url before your application makes its own`,
    );
  }
  return { http, routes, queue: worker.queue, names: worker.claimedNames() };
}

function nextAtMs({ emptyClaim }: Session): number {
  const [time] = emptyClaim["acta-next-at"] ?? [];
  return time ? Date.parse(time) : Infinity;
}

function toTestRun({ id, raw, outcome }: Attempt, thrown: unknown): TestRun {
  const run = { id, name: raw.name ?? undefined, at: new Date(raw.claimedAt ?? NaN) };
  // A result that cannot be saved fails the job without an error.
  if (outcome?.failure) return { ...run, outcome: "failed", error: thrown ?? new ActaError(outcome.failure.message) };
  const name = outcome?.name;
  return { ...run, outcome: name === "succeeded" || name === "cancelled" ? name : "waiting", error: undefined };
}
