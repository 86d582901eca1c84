import { hostname } from "node:os";
import { type Hooks, hooksOf, type Middleware } from "../hooks/middleware.js";
import { type Target, targetNamed, targetOf } from "../items/batch.js";
import type { JobDefinition } from "../items/definition.js";
import type { WithPayload } from "../items/items.js";
import { ActaError, checkObject, refuseUnknown, ValidationError } from "../model/errors.js";
import { bareNamesHeader, checkFlag, checkInteger, checkLabel } from "../model/names.js";
import { type Duration, limitMs, milliseconds, span } from "../model/time.js";
import { markPrograms } from "../private-server/mark.js";
import type { Declaration } from "../producing/declaration.js";
import { declareLimit, type LimitOptions } from "../producing/limits.js";
import { declareSchedule, type ScheduleOptions } from "../producing/schedules.js";
import { declareSettings, type QueueSettings } from "../producing/settings.js";
import { type CallOptions, checkSignal, onAbort } from "../runtime/bounds.js";
import { brand } from "../runtime/copies.js";
import { program } from "../runtime/program.js";
import type { Http } from "../transport/http.js";
import { guardExit } from "./exit.js";
import { type BatchHandler, type BatchOptions, type FailureHandler, type Handler, Handlers } from "./handlers.js";
import { checkAddress, type ProbeAddress } from "./health/address.js";
import { Probe } from "./health/probe.js";
import { InProcess } from "./in-process.js";
import { Intake } from "./intake.js";
import { Host } from "./isolation/host.js";
import { Isolated } from "./isolation/isolated.js";
import { type Load, LOADING_VARIABLE } from "./isolation/messages.js";
import { type CheckedIsolation, checkIsolation, type Isolation } from "./isolation/options.js";
import { Link } from "./link.js";
import { checkQueues, type Weights, type WorkerQueues } from "./order.js";
import { Pool, type Runner, STOP_MS } from "./pool.js";
import { type Parts, QueueWorkers } from "./queue-workers.js";
import type { Remainder } from "./remainder.js";
import { Siblings } from "./siblings.js";
import { hasReceivedSignal, stopOnSignal } from "./signals.js";
import { Standby } from "./standby.js";

/** The options of `Client.worker`. */
export interface WorkerOptions {
  /** How many handlers run at once; 1 by default. */
  concurrency?: number | undefined;
  /** How many more jobs to claim ahead of them, which suits very short jobs without a timeout; none by default. */
  prefetch?: number | undefined;
  /**
   * How long a claim lasts without a heartbeat; by default the job's or the queue's lease. Heartbeats are sent every
   * third of it, and at least every 5 seconds.
   */
  lease?: Duration | undefined;
  /**
   * How long running jobs get to finish after a stop; 25 seconds by default.
   *
   * `"none"` is for development, where each saved file restarts the process. The worker aborts its handlers' signals,
   * kills its child processes, and gives the jobs back at once. They use no attempt and have no delay. Without
   * `isolation`, a handler may go on until the process exits, while another worker already runs its job.
   */
  grace?: Duration | undefined;
  /**
   * The worker's name in the ledger; `HOST~PID` by default. Pauses and the breaker apply to the part before the last `~`,
   * so they outlast a restart.
   */
  robot?: string | undefined;
  /**
   * Whether SIGINT and SIGTERM stop the worker; true by default.
   *
   * If your program has no listener of its own for the signal, a second one ends the process at once. So does the
   * first, if the process is still alive 5 seconds after its workers have stopped, or 8 seconds after `grace`.
   *
   * The process does not get those 5 seconds if it has no use for them. That is so if the program begins no asynchronous
   * work when `run` resolves, and either `grace` is `"none"`, or no job was running and the process only listens on a port
   * with no HTTP request open.
   *
   * The signal may also end a program that a job runs, as under systemd. So a retryable job that fails after the signal
   * is given back, unless it throws a `BusinessError`.
   */
  handleSignals?: boolean | undefined;
  /** Runs each handler in a child process. */
  isolation?: Isolation | undefined;
  /** The `HOST:PORT` on which to answer HTTP health probes while the worker runs. */
  health?: string | undefined;
  /** Hooks around its handlers and their spawns, inside those of the client. */
  middleware?: readonly Middleware[] | undefined;
}

export interface WorkerRunOptions {
  /**
   * End when there is nothing to do, or has been nothing for this long. A pause or a suspension counts as nothing to
   * do. The breaker's trials are up to 60 seconds apart, so a longer time outlasts an outage.
   *
   * The run also ends when it has given back one job 20 times for a missing key, and has run none in between.
   * It rejects if its claims fail for the client's `timeout`.
   */
  untilIdle?: boolean | Duration | undefined;
  /** With `untilIdle`: whether to go on while a limit holds ready jobs back; true by default. */
  waitForLimits?: boolean | undefined;
  /** Stops the worker, as `stop` does. */
  signal?: AbortSignal | undefined;
}

/** A declaration makes no request, so it has no `timeout` or `signal`. */
type Timetable = Omit<ScheduleOptions, keyof CallOptions>;
/** By default a declaration is for the worker's queue, if it has only one. */
type InQueue = { queue?: string | undefined };
type NamedSchedule = Timetable & InQueue & { job?: string | undefined; payload?: unknown };

const GRACE_MS = 25_000;
const MAX_CLAIMED = 10_000;
const MAX_BATCH_SIZE = 1000;

/** Runs the jobs of its queues. It comes from `Client.worker`. */
export class Worker {
  /** The qualified names. */
  readonly queues: readonly string[];
  /** The first of them. */
  readonly queue: string;
  readonly #weights: Weights;
  readonly #targets: Target[];
  readonly #http: Http;
  readonly #concurrency: number;
  readonly #prefetch: number;
  readonly #lease: string | undefined;
  /** It also bounds a handler's clean-up after a wait, which `"none"` does not shorten. */
  readonly #graceMs: number;
  readonly #dropsJobs: boolean;
  readonly #robot: string;
  readonly #handleSignals: boolean;
  readonly #isolation: CheckedIsolation | undefined;
  readonly #health: ProbeAddress | undefined;
  readonly #handlers: Handlers;
  /** By their keys. */
  readonly #declarations = new Map<string, Declaration>();
  /** All that has been declared for each queue. */
  readonly #settings = new Map<string, QueueSettings>();
  #current: { pool: Pool; ended: Promise<unknown> } | undefined;

  /** @internal */
  constructor(http: Http, hooks: Hooks, queues: WorkerQueues, options: WorkerOptions) {
    refuseUnknown(options, [
      "concurrency",
      "prefetch",
      "lease",
      "grace",
      "robot",
      "handleSignals",
      "isolation",
      "health",
      "middleware",
    ]);
    const {
      concurrency = 1,
      prefetch = 0,
      lease,
      grace = GRACE_MS,
      robot = `${hostname()}~${process.pid}`,
      handleSignals = true,
      isolation,
      health,
    } = options;
    ({ weights: this.#weights, targets: this.#targets } = checkQueues(queues));
    this.queues = [...this.#weights.keys()];
    this.queue = this.queues[0] as string;
    const { cipher, ...allHooks } = hooksOf("the worker's middleware", options.middleware, hooks);
    if (cipher) throw new ValidationError("put encryption in the client's middleware, so that it covers enqueues too");
    this.#handlers = new Handlers(this.queues, allHooks);
    this.#http = http;
    this.#concurrency = checkInteger("concurrency", concurrency, 1, MAX_CLAIMED);
    this.#prefetch = checkInteger("prefetch", prefetch, 0, MAX_CLAIMED - concurrency);
    this.#lease = lease === undefined ? lease : span("lease", lease, 1);
    this.#dropsJobs = grace === "none";
    this.#graceMs = this.#dropsJobs ? GRACE_MS : limitMs("grace", grace);
    this.#robot = checkLabel("robot", robot);
    this.#handleSignals = checkFlag("handleSignals", handleSignals);
    this.#isolation = isolation === undefined ? isolation : checkIsolation(isolation);
    this.#health = health === undefined ? health : checkAddress(health);
  }

  /** Handles the jobs of a definition. */
  handle<Result, Payload, Signals = unknown, Events = unknown>(
    job: JobDefinition<unknown, Result, Payload, Signals, Events>,
    handler: Handler<NoInfer<Payload>, NoInfer<Result>, NoInfer<Signals>, NoInfer<Events>>,
  ): this;
  /** Handles the jobs of a name, in each of the worker's queues. */
  handle(name: string, handler: Handler): this;
  /** Handles all other jobs. Without such a handler, the worker claims only the names that it knows. */
  handle(handler: Handler): this;
  handle(subject: JobDefinition | string | Handler, given?: Handler): this {
    return this.#add(subject, given, {});
  }

  /** Handles the jobs of a definition in batches. Each batch takes one slot, and each job gets its own outcome. */
  handleBatch<Result, Payload, Signals = unknown, Events = unknown>(
    job: JobDefinition<unknown, Result, Payload, Signals, Events>,
    options: BatchOptions,
    handler: BatchHandler<NoInfer<Payload>, NoInfer<Result>, NoInfer<Signals>, NoInfer<Events>>,
  ): this;
  /** The same for the jobs of a name. */
  handleBatch(name: string, options: BatchOptions, handler: BatchHandler): this;
  handleBatch(subject: JobDefinition | string, options: BatchOptions, handler: BatchHandler): this {
    refuseUnknown(options, ["size", "wait"], "the options of handleBatch(job, { size }, handler)");
    const size = checkInteger("size", options.size, 1, MAX_BATCH_SIZE);
    return this.#add(subject, handler, { batch: { size, waitMs: milliseconds("wait", options.wait ?? 0) } });
  }

  /**
   * Runs the handler as a separate job after each final failure of a definition's jobs, even a failure that the ledger
   * has decided. That holds from the worker's first run on. A payload that the schema refuses is passed as it is
   * stored.
   */
  onFailure<Payload>(job: JobDefinition<unknown, unknown, Payload>, handler: FailureHandler<NoInfer<Payload>>): this;
  /** The same for the jobs of a name. */
  onFailure(name: string, handler: FailureHandler): this;
  /** The same for all other jobs. */
  onFailure(handler: FailureHandler): this;
  onFailure(subject: JobDefinition | string | FailureHandler, given?: FailureHandler): this {
    return this.#add(subject, given, { onFailure: true });
  }

  /**
   * Declares a schedule as `Client.schedule` does, but makes no request, so that an application starts even while the
   * ledger is away.
   *
   * The worker stores its schedules before its first claim, through any outage. If one is refused, as for an invalid
   * expression or a token without the right `add`, `run` rejects with an error that names it.
   */
  schedule<Input>(
    job: JobDefinition<Input, unknown, unknown>,
    name: string,
    options: Timetable & WithPayload<NoInfer<Input>>,
  ): this;
  /** The same for `Queue.schedule`. A worker of several queues needs the option `queue`. */
  schedule(name: string, options: NamedSchedule): this;
  schedule(subject: JobDefinition | string, second: string | NamedSchedule, third?: Timetable): this {
    if (this.#current) throw new ActaError("the worker is running; declare schedules before run()");
    const declaration =
      typeof subject === "string"
        ? this.#declareNamed(subject, second as NamedSchedule)
        : declareSchedule(this.#http.cipher, targetOf(subject), second as string, third as Timetable, []);
    return this.#declare(declaration);
  }

  /**
   * Declares a limit as `Queue.setLimit` does, but makes no request. It is stored like a {@link schedule}, and needs the
   * right `operate`. A worker of several queues needs the option `queue`.
   */
  limit(name: string, options: LimitOptions & InQueue): this {
    if (this.#current) throw new ActaError("the worker is running; declare limits before run()");
    checkObject(options, "the options of limit(name, options)");
    const { queue, ...own } = options;
    return this.#declare(declareLimit(this.#http.logger, this.#targetFor(`the limit ${name}`, queue), name, own));
  }

  /** The same for `Queue.configure`. Each start of the worker stores these settings again, and leaves the others. */
  configure(settings: QueueSettings & InQueue): this {
    if (this.#current) throw new ActaError("the worker is running; declare settings before run()");
    checkObject(settings, "the settings");
    const { queue, ...own } = settings;
    const target = this.#targetFor("the settings", queue);
    const given = Object.entries(own).filter(([, value]) => value !== undefined);
    const all = { ...this.#settings.get(target.queue), ...Object.fromEntries(given) };
    this.#declare(declareSettings(this.#http.logger, target, all));
    this.#settings.set(target.queue, all);
    return this;
  }

  /**
   * Works until it is stopped, through any outage. With `untilIdle`, it returns what it has left in the queue. It
   * rejects if the server refuses the worker, as for a revoked token.
   *
   * Each job starts with the `AsyncLocalStorage` values of this call.
   */
  async run(options: WorkerRunOptions = {}): Promise<Remainder | undefined> {
    refuseUnknown(options, ["untilIdle", "waitForLimits", "signal"]);
    const { untilIdle = false, waitForLimits = true, signal } = options;
    const idleMs = typeof untilIdle === "boolean" ? (untilIdle ? 0 : Infinity) : limitMs("untilIdle", untilIdle);
    checkFlag("waitForLimits", waitForLimits);
    checkSignal(signal);
    this.#handlers.check();
    if (this.#current) throw new ActaError("the worker is already running");
    if (program.intercept?.(this)) return new Promise(() => undefined);
    if (process.env[LOADING_VARIABLE]) {
      throw new ActaError("with isolation, each child process imports the worker's module; call run() in another one");
    }
    if (signal?.aborted) return undefined;

    if (this.#http.transport.isPrivate) markPrograms();
    const concurrency = this.#concurrency;
    const link = Link.open(this.#http, this.queue, this.#robot, { graceMs: this.#graceMs });
    const standby = new Standby(link, this.#lease);
    const queueWorkers = new QueueWorkers(link, { ...this.parts(), concurrency, standby });
    const bareNames = bareNamesHeader(...this.#targets.map(({ givenQueue }) => givenQueue));
    const siblings = new Siblings(link);
    const intake = new Intake(queueWorkers, siblings, idleMs, this.#http.timeoutMs, waitForLimits, bareNames);
    const pool = new Pool(queueWorkers, intake, {
      concurrency,
      prefetch: this.#prefetch,
      hasBatches: this.#handlers.firstBatch !== undefined,
      graceMs: this.#dropsJobs ? "none" : this.#graceMs,
      runner: (pool) => this.#runner(pool, standby),
    });
    link.worker.pool = pool;
    const forgetSignals = this.#handleSignals ? stopOnSignal(() => pool.stop(), this.#graceMs + STOP_MS) : undefined;
    const forgetAbort = signal && onAbort(signal, () => pool.stop());
    const forgetExit = guardExit({ queueWorkers, intake, standby, siblings });
    const ended = this.#runPool(pool, link, standby).finally(async () => {
      // The signal may be raised again, but must not end a program that only the worker's thread or probes keep alive.
      if (hasReceivedSignal()) await Promise.all([standby.close(), siblings.looked]);
      this.#current = undefined;
      forgetExit();
      siblings.leave(queueWorkers.mayHoldJobs);
      forgetAbort?.();
      return forgetSignals?.(pool.jobsAtStop);
    });
    this.#current = { pool, ended };
    await ended;
    return intake.remainder;
  }

  /**
   * Begins a graceful shutdown, and resolves when it is over. It never rejects; `run` does. A handler must not await
   * it.
   *
   * Prefetched jobs are released, and running ones get the worker's `grace`. Then their signals are aborted, and `run`
   * resolves at most 8 seconds later. The jobs of handlers that are still running are given back, and are due 5 seconds
   * after that, so end the process by then.
   *
   * An idle worker asks the server to end its long poll, and waits for the answer. If there is none, it repeats the claim
   * once and releases the jobs.
   */
  async stop(): Promise<void> {
    const current = this.#current;
    current?.pool.stop();
    await current?.ended.catch(() => undefined);
  }

  /** @internal */
  parts(): Parts {
    return {
      http: this.#http,
      weights: this.#weights,
      handlers: this.#handlers,
      declarations: [...this.#declarations.values()],
      lease: this.#lease,
      graceMs: this.#graceMs,
    };
  }

  /**
   * In a child process: runs the jobs that the parent sends.
   * @internal
   */
  serveParent(load: Load): Host {
    return new Host(this.parts(), load);
  }

  #add(...handler: Parameters<Handlers["add"]>): this {
    if (this.#current) throw new ActaError("the worker is running; add handlers before run()");
    this.#handlers.add(...handler);
    return this;
  }

  #declareNamed(name: string, options: NamedSchedule): Declaration {
    checkObject(options, "the options of schedule(name, options)");
    const target = this.#targetFor(`the schedule ${name}`, options.queue);
    return declareSchedule(this.#http.cipher, target, name, options, ["queue"]);
  }

  #declare(declaration: Declaration): this {
    this.#declarations.set(declaration.key, declaration);
    return this;
  }

  #targetFor(what: string, queue: string | undefined): Target {
    if (queue !== undefined) return targetNamed(queue);
    if (this.queues.length > 1)
      throw new ValidationError(`the worker has several queues, so give ${what} the option queue`);
    return this.#targets[0] as Target;
  }

  async #runPool(pool: Pool, link: Link, standby: Standby): Promise<void> {
    await standby.start();
    if (!this.#health) return pool.run();
    // A graceful shutdown ends in time, however many handlers are stuck.
    const probe = new Probe(this.#health, this.#concurrency, () => (pool.isLeaving ? 0 : link.worker.stuckHandlers));
    // A pool that has failed claims nothing, and signs off.
    await probe.listen(link.logger).catch((error: unknown) => pool.fail(error));
    await pool.run().finally(() => probe.close());
  }

  #runner(pool: Pool, standby: Standby): Runner {
    const isolation = this.#isolation;
    if (!isolation) return new InProcess(pool, this.#concurrency, standby);
    const load: Load = {
      kind: "load",
      module: isolation.module,
      isProgram: isolation.isProgram,
      queue: this.queue,
      robot: this.#robot,
      handlers: this.#handlers.describe(),
      reportsMemory: isolation.maxMemory !== Infinity,
    };
    return new Isolated(pool, isolation, load, this.#concurrency, this.#http);
  }
}

brand({ Worker });
