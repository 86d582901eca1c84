// Runs workers' handlers one at a time for a test, and moves the server's clock between them.

import { ActaError, refuseUnknown, Suspension, ValidationError } from "../model/errors.js";
import { isFinished, toJob } from "../model/job.js";
import { checkFlag } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import { describeUrl } from "../private-server/url.js";
import { onAbort } from "../runtime/bounds.js";
import { performance } from "../runtime/timers.js";
import { get, type Http } from "../transport/http.js";
import type { Attempt } from "../worker/attempt.js";
import { type Group, place } from "../worker/batches/group.js";
import { Call } from "../worker/call.js";
import { execute } from "../worker/execute.js";
import { Link, NO_RETRY } from "../worker/link.js";
import { RELEASE } from "../worker/outcome.js";
import type { QueueWorker } from "../worker/queue-worker.js";
import { type Delivery, QueueWorkers } from "../worker/queue-workers.js";
import { unexcused } from "../worker/unawaited.js";
import { Worker } from "../worker/worker.js";
import type { Clock } from "./clock.js";

export type Workers = Worker | readonly Worker[];

export interface TestRunOptions {
  /** Go on after a handler has failed, so that the job is retried. By default the call rejects with the handler's error. */
  recordFailures?: boolean | undefined;
}

/** One run of a handler. A batch has one for each job. */
export interface TestRun {
  id: string;
  name: string | undefined;
  /** When it began, on the server's clock. */
  at: Date;
  /** A job that its batch has released is `waiting`. */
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
// How long a handler may go on after its wait has thrown. Test runners commonly give a whole test 5 seconds.
const GRACE_MS = 2000;
const ROBOT = "test";
const ONE_TRY = { retry: NO_RETRY };

/** @internal */
export class Driver {
  readonly #recordsFailures: boolean;
  readonly #workers: QueueWorkers[];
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
    // A test that has timed out leaves its handler behind, whose requests and heartbeats would keep the process alive.
    const forget = onAbort(bench.stopped, () => driver.#workers.forEach((queueWorkers) => queueWorkers.abandon()));
    try {
      for (const queueWorkers of driver.#workers) await queueWorkers.register(ONE_TRY);
      await work(driver);
      return driver.#runs;
    } finally {
      forget();
      if (!bench.stopped.aborted) await Promise.all(driver.#workers.map((queueWorkers) => queueWorkers.close()));
    }
  }

  private constructor(
    private readonly bench: Bench,
    workers: Workers,
    options: TestRunOptions,
  ) {
    refuseUnknown(options, ["recordFailures"]);
    this.#recordsFailures = checkFlag("recordFailures", options.recordFailures ?? false);
    // All are checked before any begins its heartbeats.
    const checked = [workers].flat().map((worker) => partsOf(worker, bench.http));
    // Without an interval, the order of the runs does not depend on how long they take.
    const terms = { lease: LEASE, concurrency: 1, failureIntervalMs: 0 };
    this.#workers = checked.map(({ queue, ...parts }) => {
      const link = Link.open(parts.http, queue, ROBOT, { graceMs: parts.graceMs });
      return new QueueWorkers(link, { ...parts, ...terms });
    });
  }

  /**
   * Moves the clock to `toMs`, if given, and runs jobs until none is due. Returns the next time at which anything is
   * due, or `Infinity`.
   */
  async runDue(toMs?: number): Promise<number> {
    const { clock } = this.bench;
    const limit = this.#runs.length + MAX_RUNS;
    for (;;) {
      const reading = clock.isMovable ? await clock.move(toMs) : undefined;
      const before = this.#runs.length;
      for (const queueWorkers of this.#workers) await this.#drain(queueWorkers, limit);
      if (this.#runs.length > before) continue;
      return Math.min(reading?.nextTickMs ?? Infinity, ...this.#workers.flatMap(({ all }) => all.map(nextAtMs)));
    }
  }

  async skip(durationMs: number): Promise<void> {
    const startedAtMs = performance.now();
    const { nowMs } = await this.bench.clock.move();
    // The server's clock also runs while handlers do. If that counted, a skip would fall short of a sleep of equal length.
    const endMs = () => Math.ceil(nowMs + durationMs + performance.now() - startedAtMs);
    for (let nextMs = await this.runDue(); nextMs < endMs();) nextMs = await this.runDue(nextMs);
    await this.runDue(endMs());
  }

  async skipUntilFinished(path: string): Promise<void> {
    const { http, clock } = this.bench;
    await clock.move();
    let nextMs = await this.runDue();
    for (let moves = 0; ; moves++) {
      const { id, state } = toJob(await http.call<Wire<"Item">>(get(path), {}), http.cipher);
      if (isFinished(state)) return;
      if (nextMs === Infinity || moves === MAX_MOVES) {
        const why =
          nextMs === Infinity ? "these workers have nothing due at any time" : `the clock has moved ${moves} times`;
        throw new ActaError(`${id} has not finished, and ${why}. It is ${state}: ${await this.#explain(path)}`);
      }
      nextMs = await this.runDue(nextMs);
    }
  }

  async #drain(queueWorkers: QueueWorkers, limit: number): Promise<void> {
    for (let delivery; (delivery = await queueWorkers.claim(1, 0, { ...ONE_TRY, explain: "reasons" }));) {
      const groups = await collect(queueWorkers, delivery);
      try {
        for (const group of groups) await this.#run(group, limit);
      } finally {
        for (const attempt of groups.flatMap(({ attempts }) => attempts)) attempt.conclude(RELEASE);
      }
    }
  }

  async #run({ queueWorker, route, attempts }: Group, limit: number): Promise<void> {
    // No newer worker will come, so a payload that the schema refuses must fail at once.
    for (const { plan } of attempts) delete plan.typed;
    const call = new Call(queueWorker, route, attempts);
    if (this.#runs.length >= limit) {
      throw new ActaError(
        `jobs are still due after ${MAX_RUNS} runs, such as ${call.first.id}; does a handler add jobs without end?`,
      );
    }
    await new Promise<void>((resolve) => {
      const cancel = call.enforceTimeout(resolve);
      limitWaits(call, resolve);
      void execute(call).then(cancel).then(resolve);
    });
    await queueWorker.settle(attempts, 0, ONE_TRY);
    const runs = attempts.map(toTestRun);
    this.#runs.push(...runs);
    const failed = runs.find(({ error }) => error !== undefined);
    if (failed && !this.#recordsFailures) throw unexcused(failed.error);
  }

  async #explain(path: string): Promise<string> {
    const { causes = [], advice } = await this.bench.http.call<Wire<"Diagnosis">>(get(`${path}/explanation`), {});
    return [...causes.map(({ message }) => message), advice].filter(Boolean).join("; ");
  }
}

/**
 * The clock cannot move during a run, so a handler that follows a wait would take real time. A step that does so looks
 * like a slow one. It gets an early warning, and fails the call only after the worker's own grace period.
 */
function limitWaits(call: Call, onEnd: () => void): void {
  const { logger, worker } = call.queueWorker.link;
  let hasWarned = false;
  call.testGraceMs = GRACE_MS;
  call.onHeldWait = ({ id }, heldMs) => {
    if (heldMs < GRACE_MS) return;
    const message =
      `the test kit cannot skip a wait of ${id} while a step is running; ` +
      "if the step depends on the wait, await the wait before it, and otherwise raise the worker's grace";
    if (heldMs >= worker.graceMs) {
      call.giveUp(new ActaError(message));
      onEnd();
    } else if (!hasWarned) {
      hasWarned = true;
      logger.warn(message);
    }
  };
}

/** A batch gets the jobs that are due, and does not wait for more. */
async function collect(queueWorkers: QueueWorkers, { queueWorker, attempts }: Delivery): Promise<Group[]> {
  const groups: Group[] = [];
  for (const attempt of attempts) place(groups, queueWorker, attempt);
  const [first] = groups;
  if (first?.route.batch && first.room > 0) {
    const more = await queueWorkers.claimNamed(queueWorker, first.route.batch.name, first.room, 0, ONE_TRY);
    for (const attempt of more?.attempts ?? []) place(groups, queueWorker, attempt);
  }
  return groups;
}

function partsOf(worker: Worker, server: Http) {
  if (!(worker instanceof Worker))
    throw new ValidationError("expected a worker from client.worker(), or a list of them");
  const parts = worker.parts();
  const [its, ours] = [parts.http.transport.url(), server.transport.url()];
  // Its handlers probably use the same client, and would add jobs to a real ledger.
  if (its !== ours) {
    throw new ValidationError(
      `the worker of ${worker.queue} is connected to ${describeUrl(its)}, not to this test server; make it from the server's client, ` +
        `or set ACTA_URL to the server's url before your application makes its own`,
    );
  }
  parts.handlers.check();
  return { ...parts, queue: worker.queue };
}

function nextAtMs({ verdict }: QueueWorker): number {
  return verdict?.nextAt ? Date.parse(verdict.nextAt) : Infinity;
}

function toTestRun({ id, raw, outcome, receipt, error: thrown }: Attempt): TestRun {
  const run = { id, name: raw.name ?? undefined, at: new Date(raw.claimedAt) };
  const reason = receipt?.reason;
  if (reason ? receipt.state === "failed" : outcome?.failure) {
    // A result that cannot be saved fails the job without an error.
    return { ...run, outcome: "failed", error: thrown ?? new ActaError(outcome?.failure?.message ?? reason) };
  }
  if (outcome?.name === "succeeded") return { ...run, outcome: "succeeded", error: undefined };
  if (outcome?.facts?.stop === "cancel") return { ...run, outcome: "cancelled", error: undefined };
  return { ...run, outcome: "waiting", error: reason && !(thrown instanceof Suspension) ? thrown : undefined };
}
