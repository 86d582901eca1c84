import { hostname } from "node:os";
import { checkSignal, onAbort } from "../bounds.js";
import { isDefinition, type JobDefinition } from "../definition.js";
import { ActaError, refuseUnknown, ValidationError } from "../errors.js";
import type { Http } from "../http.js";
import { checkFlag, checkInteger, checkLabel, checkName } from "../names.js";
import type { Fixed } from "../schema.js";
import { type Duration, limitMs, span } from "../time.js";
import type { ActiveJob } from "./active-job.js";
import { checkAddress, type ProbeAddress } from "./health/address.js";
import { Probe } from "./health/probe.js";
import { InProcess } from "./in-process.js";
import { Intake, type Remainder } from "./intake.js";
import { Isolated } from "./isolation/isolated.js";
import { type Load, LOADING_VARIABLE } from "./isolation/messages.js";
import { type CheckedIsolation, checkIsolation, type Isolation } from "./isolation/options.js";
import { Link } from "./link.js";
import { Pool, type Runner } from "./pool.js";
import type { Routes } from "./run.js";
import { Session } from "./session.js";
import { stopOnSignal } from "./signals.js";
import { Standby } from "./standby.js";

/** Returns the job's output. A `BusinessError` is a business failure, and any other error a system failure. */
export type Handler<Payload = unknown, Result = unknown> = (job: ActiveJob<Payload>) => Result | PromiseLike<Result>;

export interface WorkerOptions {
  /** How many handlers run at once; 1 by default. */
  concurrency?: number | undefined;
  /** How many more jobs to claim ahead of them, which suits very short jobs; none by default. */
  prefetch?: number | undefined;
  /** By default the job's or the queue's. */
  lease?: Duration | undefined;
  /** How long running jobs get to finish after a stop; 25 seconds by default. */
  grace?: Duration | undefined;
  /** The worker's name in the ledger; `HOST-PID` by default. */
  robot?: string | undefined;
  /** Whether SIGINT and SIGTERM stop the worker; true by default. */
  handleSignals?: boolean | undefined;
  /** Runs each handler in a child process. */
  isolation?: Isolation | undefined;
  /** The `HOST:PORT` on which to answer HTTP health probes while the worker runs. */
  health?: string | undefined;
}

export interface WorkerRunOptions {
  /** End when there is nothing to do, or has been nothing for this long. */
  untilIdle?: boolean | Duration | undefined;
  /** With `untilIdle`: whether to go on while a limit holds ready jobs back; true by default. */
  waitForLimits?: boolean | undefined;
  /** Stops the worker, as `stop` does. */
  signal?: AbortSignal | undefined;
}

const MAX_CLAIMED = 10_000;

/** Runs the jobs of one queue. It comes from `Client.worker`. */
export class Worker {
  /** The qualified name. */
  readonly queue: string;
  readonly #http: Http;
  readonly #concurrency: number;
  readonly #prefetch: number;
  readonly #lease: string | undefined;
  readonly #graceMs: number;
  readonly #robot: string;
  readonly #handleSignals: boolean;
  readonly #isolation: CheckedIsolation | undefined;
  readonly #health: ProbeAddress | undefined;
  readonly #routes: Routes = new Map();
  #current: { pool: Pool; ended: Promise<unknown> } | undefined;

  /** @internal */
  constructor(http: Http, queue: string, options: WorkerOptions) {
    refuseUnknown(options, [
      "concurrency",
      "prefetch",
      "lease",
      "grace",
      "robot",
      "handleSignals",
      "isolation",
      "health",
    ]);
    const {
      concurrency = 1,
      prefetch = 0,
      lease,
      grace = "25s",
      robot = `${hostname()}-${process.pid}`,
      handleSignals = true,
      isolation,
      health,
    } = options;
    this.queue = queue;
    this.#http = http;
    this.#concurrency = checkInteger("concurrency", concurrency, 1, MAX_CLAIMED);
    this.#prefetch = checkInteger("prefetch", prefetch, 0, MAX_CLAIMED - concurrency);
    this.#lease = lease === undefined ? lease : span("lease", lease, 1);
    this.#graceMs = limitMs("grace", grace);
    this.#robot = checkLabel("robot", robot);
    this.#handleSignals = checkFlag("handleSignals", handleSignals);
    this.#isolation = isolation === undefined ? isolation : checkIsolation(isolation);
    this.#health = health === undefined ? health : checkAddress(health);
  }

  /** Handles the jobs of a definition. */
  handle<Result, Payload>(
    job: JobDefinition<unknown, Result, Payload>,
    handler: Handler<Fixed<Payload>, Fixed<Result>>,
  ): this;
  /** Handles the jobs of a name. */
  handle(name: string, handler: Handler): this;
  /** Handles all other jobs. Without such a handler, the worker claims only the names that it knows. */
  handle(handler: Handler): this;
  handle(subject: JobDefinition | string | Handler, given?: Handler): this {
    const definition = isDefinition(subject) ? subject : undefined;
    const name = typeof subject === "function" ? undefined : checkName("a job's name", definition?.name ?? subject);
    const handler = typeof subject === "function" ? subject : given;
    if (typeof handler !== "function") throw new ValidationError("a handler must be a function");
    if (definition && definition.queue !== this.queue) {
      throw new ValidationError(
        `${definition.name} belongs to ${definition.queue}, but this worker is for ${this.queue}`,
      );
    }
    if (this.#routes.has(name)) throw new ValidationError(`there is already a handler for ${name ?? "all other jobs"}`);
    if (this.#current) throw new ActaError("the worker is running; add handlers before run()");
    this.#routes.set(name, { handler, schema: definition?.schema });
    return this;
  }

  /**
   * Works until it is stopped, through any outage. With `untilIdle`, it returns what it has left in the queue. It rejects
   * if the server refuses the worker, as for a revoked token.
   */
  async run(options: WorkerRunOptions = {}): Promise<Remainder | undefined> {
    refuseUnknown(options, ["untilIdle", "waitForLimits", "signal"]);
    const { untilIdle = false, waitForLimits = true, signal } = options;
    const idleMs = typeof untilIdle === "boolean" ? (untilIdle ? 0 : Infinity) : limitMs("untilIdle", untilIdle);
    checkFlag("waitForLimits", waitForLimits);
    checkSignal(signal);
    const names = this.claimedNames();
    if (this.#current) throw new ActaError("the worker is already running");
    if (process.env[LOADING_VARIABLE]) {
      throw new ActaError("with isolation, each child process imports the worker's module; call run() in another one");
    }
    if (signal?.aborted) return undefined;

    const concurrency = this.#concurrency;
    const link = new Link(this.#http, this.queue, this.#robot);
    const standby = new Standby(link, this.#http.address(), this.#lease);
    const session = new Session(link, { lease: this.#lease, names, concurrency }, standby);
    const intake = new Intake(session, idleMs, this.#http.timeoutMs, waitForLimits);
    const pool = new Pool(session, intake, {
      concurrency,
      prefetch: this.#prefetch,
      graceMs: this.#graceMs,
      runner: (pool) => this.#runner(pool, session),
    });
    const forgetSignals = this.#handleSignals ? stopOnSignal(() => pool.stop()) : undefined;
    const forgetAbort = signal && onAbort(signal, () => pool.stop());
    const ended = this.#runPool(pool, link).finally(() => {
      this.#current = undefined;
      forgetSignals?.();
      forgetAbort?.();
    });
    this.#current = { pool, ended };
    await ended;
    return intake.remainder;
  }

  /** Begins a graceful shutdown, and resolves when it is over. It never rejects; `run` does. A handler must not await it. */
  async stop(): Promise<void> {
    const current = this.#current;
    current?.pool.stop();
    await current?.ended.catch(() => undefined);
  }

  /**
   * The job names that it has handlers for, or `undefined` for all.
   * @internal
   */
  claimedNames(): string[] | undefined {
    if (this.#routes.size === 0) throw new ValidationError("the worker has no handlers; add one with handle()");
    return this.#routes.has(undefined) ? undefined : ([...this.#routes.keys()] as string[]).sort();
  }

  /**
   * What a child process or the test kit needs to run its handlers.
   * @internal
   */
  parts(): { http: Http; routes: Routes; lease: string | undefined; handlers: string } {
    const names = Array.from(this.#routes.keys(), (name) => name ?? "all other jobs");
    return { http: this.#http, routes: this.#routes, lease: this.#lease, handlers: names.sort().join(", ") };
  }

  async #runPool(pool: Pool, link: Link): Promise<void> {
    if (!this.#health) return pool.run();
    // A graceful shutdown ends in time, however many handlers are stuck.
    const probe = new Probe(this.#health, this.#concurrency, () => (pool.isLeaving ? 0 : link.stuckHandlers));
    // A pool that has failed claims nothing, and closes the session.
    await probe.listen(link.logger).catch((error: unknown) => pool.fail(error));
    await pool.run().finally(() => probe.close());
  }

  #runner(pool: Pool, session: Session): Runner {
    const isolation = this.#isolation;
    if (!isolation) return new InProcess(pool, session, this.#routes, this.#concurrency);
    const load: Load = {
      kind: "load",
      module: isolation.module,
      queue: this.queue,
      robot: this.#robot,
      handlers: this.parts().handlers,
      reportsMemory: isolation.maxMemory !== Infinity,
    };
    return new Isolated(pool, isolation, load, this.#concurrency, this.#http.logger);
  }
}
