import { randomUUID } from "node:crypto";
import { Attachments } from "../attachments/attachments.js";
import { chooseCipher } from "../encryption/choice.js";
import { type Hooks, hooksOf, type Middleware } from "../hooks/middleware.js";
import { targetOf } from "../items/batch.js";
import { definitionOf, type JobDefinition } from "../items/definition.js";
import type { Added, EnqueueOptions, Staged, TransactionOptions } from "../items/enqueued.js";
import type { Item, JobOptions, WithPayload } from "../items/items.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import type { ChildCounts, Graph, Job, JobRef, LinkedJob, LinkStatus, Retried } from "../model/job.js";
import { isFinished, JobFailedError, toChildCounts, toJob, toLinkedJob } from "../model/job.js";
import { encode, type Stored, withMember } from "../model/json.js";
import { checkFlag, checkLabel, checkName, jobPath, keyHeader, qualify } from "../model/names.js";
import type { Signal, SignalName, SignalPayload } from "../model/signals.js";
import { type StepEntry, toStepEntry } from "../model/step-entry.js";
import type { StreamEvent } from "../model/stream.js";
import { type Duration, limitMs } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { Announcer } from "../private-server/announcer.js";
import { PrivateTransport } from "../private-server/transport.js";
import { isDatabaseUrl } from "../private-server/url.js";
import { Feed, type StreamOptions, toEvent } from "../producing/feed.js";
import { fork, type Forked, type ForkOptions, type ForkPlan } from "../producing/fork.js";
import { KEY_OPTIONS, type KeyOptions, withJobId } from "../producing/lookup.js";
import { Producer } from "../producing/producer.js";
import {
  deleteSchedule,
  putSchedule,
  type Schedule,
  type ScheduleOptions,
  toSchedule,
} from "../producing/schedules.js";
import { Watch } from "../producing/watch.js";
import { bounded, CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import { guard, type Logger } from "../runtime/logger.js";
import { checkTable, USUAL_TABLE } from "../transaction/outbox.js";
import { checkRelay, refuseSharedRelay } from "../transaction/relay.js";
import { writers } from "../transaction/writer.js";
import { get, Http, type Page, paged, type Request } from "../transport/http.js";
import { HttpTransport } from "../transport/http-transport.js";
import { MAX_TRY_MS } from "../transport/transport.js";
import type { WorkerQueues } from "../worker/order.js";
import { Worker, type WorkerOptions } from "../worker/worker.js";
import { Queue } from "./queue.js";

/** The options of `new Client`. */
export interface ClientOptions {
  /**
   * A database or a server; by default `ACTA_URL`, or `http://127.0.0.1:7878`.
   *
   * With `sqlite:FILE`, `file:FOLDER` or `postgres://…`, the first request starts a private server. That is an
   * `orchestrator` process which only this process can use, and which ends with it. It creates or migrates the ledger,
   * and is replaced if it dies or hangs. All clients of one ledger share it, and it needs no `token` or `ca`. A relative path
   * starts at the working directory in which the client was created.
   *
   * PostgreSQL's TLS options and `PGSSLMODE` mean what they do for the package pg. So `sslmode=require` and `ssl=true`
   * verify the certificate. Name its issuer with `sslrootcert=FILE`, or skip the check with `sslmode=no-verify`.
   *
   * The binary is `ACTA_ORCHESTRATOR`, that of the package `acta-orchestrator`, or `orchestrator` on the PATH.
   *
   * A server's URL may have a path, but no credentials.
   */
  url?: string | URL | undefined;
  /**
   * By default `ACTA_TOKEN`. Without one, the client uses the secret of an `orchestrator serve` that the same user runs
   * on a loopback address.
   *
   * Enqueueing and declaring schedules need the right `add`, a worker needs `consume`, and `find` needs `read`.
   * `result` and `follow` need `read`, or `follow` for the jobs that the token has added. Declaring limits and settings
   * needs `operate`, and `fork` needs `read`, `add` and `operate`.
   */
  token?: string | undefined;
  /** The PEM certificates to trust. They replace those of Node.js, which include `NODE_EXTRA_CA_CERTS`. */
  ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** Bounds each call that has no `timeout` of its own; 30 seconds by default. */
  timeout?: Duration | undefined;
  /**
   * The outbox table for enqueues with a `connection`. If it is set, they use the outbox even if the database has a
   * ledger. Otherwise, a database without a ledger needs the table `acta_outbox`.
   */
  outbox?: string | undefined;
  /**
   * What relays the outbox if `url` is a database; by default `ACTA_RELAY`.
   *
   * With the URL of the outbox's database (`postgres://…`, `mysql://…` or `sqlite:FILE`), this client's workers do.
   * `"elsewhere"` says that `orchestrator serve --outbox` or `orchestrator outbox relay` does.
   *
   * Without it, an outbox in a SQLite file is relayed all the same, and an enqueue into any other outbox is refused.
   */
  relay?: string | undefined;
  /**
   * Whether an enqueue with a `connection` notifies a PostgreSQL ledger's workers at the commit.
   *
   * Without it, they find the job at their next poll. It is off by default, because transactions that notify commit one
   * at a time.
   */
  wake?: boolean | undefined;
  /**
   * Takes the warnings and the final failures of jobs, instead of `console`. A private server's warnings go to the client
   * that has used it last.
   */
  logger?: Logger | undefined;
  /** Hooks around its enqueues and the handlers of its workers, and `encryption`. The first is outermost. */
  middleware?: readonly Middleware[] | undefined;
  /**
   * With `false`, the client ignores `ACTA_ENCRYPTION_KEYS` and `ACTA_ENCRYPTION_READABLE`, and stores plain text.
   *
   * Otherwise it reads them when it is created, unless its middleware has `encryption`. It then encrypts as the command
   * line does, and throws if either is set and it cannot. If the keys are set only later, it refuses to add jobs,
   * schedules and signals.
   */
  encrypt?: boolean | undefined;
}

/** `timeout` bounds the request for each page. */
export interface LinkOptions extends CallOptions {
  status?: LinkStatus | undefined;
}

export interface ActionOptions extends CallOptions {
  /** Recorded in the job's history. */
  reason?: string | undefined;
}

const OPTIONS = ["url", "token", "ca", "timeout", "outbox", "relay", "wake", "logger", "middleware", "encrypt"];

type Of<Input, Result = unknown, Signals = unknown, Events = unknown> = JobDefinition<
  Input,
  Result,
  unknown,
  Signals,
  Events
>;

type SignalOptions = KeyOptions &
  ({ idempotencyKey?: string | undefined; connection?: undefined } | TransactionOptions);
type SignalArguments<Payload> = undefined extends Payload
  ? [payload?: Payload, options?: SignalOptions]
  : [payload: Payload, options?: SignalOptions];

/**
 * A connection to a ledger. Make one and share it. It does not keep an idle process alive.
 *
 * If the ledger that it has used is deleted or replaced, its calls reject with an `ApiError` of the code `other-ledger`.
 */
export class Client {
  readonly #http: Http;
  readonly #producer: Producer;
  readonly #hooks: Hooks;

  constructor(options: ClientOptions = {}) {
    refuseUnknown(options, OPTIONS);
    if (process.env.ACTA_TEST_LEDGERS) joinTest();
    const {
      url = defaultUrl(),
      token = process.env.ACTA_TOKEN ?? "",
      relay = process.env.ACTA_RELAY || undefined,
    } = options;
    const { ca, timeout = "30s", outbox, wake = false, encrypt = true, logger } = options;
    const pems = ca === undefined ? ca : [ca].flat().map((pem) => Buffer.from(pem).toString());
    const guarded = guard(logger);
    const table = outbox === undefined ? outbox : checkTable(outbox);
    const source = checkRelay(relay);
    const isPrivate = isDatabaseUrl(String(url));
    // A test gives the application its server's URL, and the kit delivers the jobs.
    if (source && !isPrivate && !writers.ofTest?.(String(url))) refuseSharedRelay();
    const transport = isPrivate
      ? new PrivateTransport(String(url), guarded, source ? [{ source, table: table ?? USUAL_TABLE }] : [])
      : new HttpTransport({ url: String(url), token, ca: pems });
    this.#hooks = hooksOf("the client's middleware", options.middleware);
    const cipher = chooseCipher(this.#hooks.cipher, checkFlag("encrypt", encrypt));
    this.#http = new Http(transport, limitMs("timeout", timeout), guarded, cipher, table);
    const announcer =
      transport instanceof PrivateTransport && !relay ? new Announcer(this.#http, transport.server()) : undefined;
    this.#producer = new Producer(this.#http, checkFlag("wake", wake), this.#hooks.enqueue, announcer);
  }

  /**
   * For the test kit and `eventStream`.
   * @internal
   */
  get http(): Http {
    return this.#http;
  }

  /** Refers to `jobs/NAME`, `transactions/NAME` or `plain/NAME`. A bare name is a transaction queue. */
  queue(name: string): Queue {
    return new Queue(this.#http, this.#producer, name);
  }

  /** Makes a worker for a queue, or for several that share its concurrency. Give it handlers, then run it. */
  worker(queues: WorkerQueues, options: WorkerOptions = {}): Worker {
    return new Worker(this.#http, this.#hooks, queues, options);
  }

  /** Adds one job. The result can stand for its id in any other call. */
  enqueue<Input, Result, Signals = unknown, Events = unknown>(
    job: Of<Input, Result, Signals, Events>,
    payload: NoInfer<Input>,
    options?: JobOptions & EnqueueOptions,
  ): Promise<Added<Result, Signals, Events>>;
  /** Adds one job in your transaction. */
  enqueue<Input, Result, Signals = unknown, Events = unknown>(
    job: Of<Input, Result, Signals, Events>,
    payload: NoInfer<Input>,
    options: JobOptions & TransactionOptions,
  ): Promise<Added<Result, Signals, Events> | Staged>;
  enqueue(
    job: JobDefinition,
    payload: unknown,
    options: JobOptions & (EnqueueOptions | TransactionOptions) = {},
  ): Promise<Added | Staged> {
    return this.#producer.one(targetOf(job), payload, options);
  }

  /** Adds all items or none, up to 32 MiB in total. */
  enqueueMany<Input, Result, Signals = unknown, Events = unknown>(
    job: Of<Input, Result, Signals, Events>,
    items: Iterable<Item<NoInfer<Input>>>,
    options?: EnqueueOptions,
  ): Promise<Added<Result, Signals, Events>[]>;
  /** Adds all items in your transaction. */
  enqueueMany<Input, Result, Signals = unknown, Events = unknown>(
    job: Of<Input, Result, Signals, Events>,
    items: Iterable<Item<NoInfer<Input>>>,
    options: TransactionOptions,
  ): Promise<(Added<Result, Signals, Events> | Staged)[]>;
  enqueueMany(
    job: JobDefinition,
    items: Iterable<Item<unknown>>,
    options: EnqueueOptions | TransactionOptions = {},
  ): Promise<(Added | Staged)[]> {
    return this.#producer.many(targetOf(job), items, options);
  }

  /**
   * Creates or replaces a schedule, which fires until it is removed.
   *
   * The ledger stores the schedule. Any `orchestrator serve` fires it, and so does the private server of a process that
   * runs a worker. Declaring it again is harmless. At start-up use `Worker.schedule`, which does not wait for the ledger.
   *
   * Deleting the code does not remove it; call `unschedule`. Its jobs take their {@link RunOptions} from this call, or
   * else from the definition's defaults.
   */
  async schedule<Input>(
    job: Of<Input>,
    name: string,
    options: ScheduleOptions & WithPayload<NoInfer<Input>>,
  ): Promise<Schedule> {
    return putSchedule(this.#http, targetOf(job), name, options);
  }

  /** Removes a schedule, if it exists. */
  async unschedule(job: JobDefinition, name: string, options: CallOptions = {}): Promise<void> {
    return deleteSchedule(this.#http, targetOf(job), name, options);
  }

  /** Lists the schedules of the queues that the token may read. */
  async schedules(options: CallOptions = {}): Promise<Schedule[]> {
    return (await this.#read<Page<Wire<"ScheduleView">>>("/schedules", options)).items.map(toSchedule);
  }

  /** Reads a job as it is now. */
  async job(job: string | JobRef, options: CallOptions = {}): Promise<Job> {
    return toJob(await this.#read(jobPath(job), options), this.#http.cipher);
  }

  /**
   * Waits on the server for a job, given by its id or {@link KeyOptions | key}, and returns its output.
   * {@link JobDefinition.ref} gives either the result's type.
   *
   * It rejects with `JobFailedError` if the job failed or was cancelled, with `DecryptionError` if it cannot decrypt
   * the output, and with `TimeoutError` after the call's or the client's `timeout`.
   */
  async result<Result = unknown>(job: string | JobRef<Result>, options: KeyOptions = {}): Promise<Stored<Result>> {
    refuseUnknown(options, KEY_OPTIONS);
    return withJobId(this.#http, job, options, async (id, headers, scope) => {
      const watch = new Watch(this.#http, jobPath(id), headers);
      for (;;) {
        const found = await watch.next(scope);
        if (found.state === "succeeded")
          return this.#http.cipher.decrypt(`the output of ${found.id}`, found.output ?? null) as Stored<Result>;
        if (isFinished(found.state)) throw new JobFailedError(found);
      }
    });
  }

  /**
   * Yields the job now, and whenever its state, attempts or progress have changed, until it has finished. `timeout` bounds
   * the wait for each change, which has no bound by default. Quick changes may arrive as one.
   */
  async *follow(job: string | JobRef, options: CallOptions = {}): AsyncGenerator<Job, void> {
    refuseUnknown(options, CALL_OPTIONS);
    const watch = new Watch(this.#http, jobPath(job));
    for (let defaultMs = this.#http.timeoutMs; ; defaultMs = Infinity) {
      const found = await bounded(options, defaultMs, (scope) => watch.next(scope));
      const isLast = isFinished(found.state);
      yield found;
      if (isLast) return;
    }
  }

  /**
   * Yields the events that a job emits, with its progress and states, until its `end`. The job is given by its id or
   * {@link KeyOptions | key}. `timeout` bounds the wait for each event, which has no bound by default.
   */
  async *stream<Result = unknown, Events = unknown>(
    job: string | JobRef<Result, unknown, Events>,
    options: StreamOptions = {},
  ): AsyncGenerator<StreamEvent<Events, Result>, void> {
    const feed = new Feed(this.#http, job, options);
    for (let page = await feed.open(); ; page = await feed.nextEvents()) {
      for (const raw of page) yield toEvent(feed.decrypt(raw)) as StreamEvent<Events, Result>;
      if (feed.hasEnded) return;
    }
  }

  /** Reads a job's whole log. */
  async logs(job: string | JobRef, options: CallOptions = {}): Promise<string> {
    refuseUnknown(options, CALL_OPTIONS);
    const path = `${jobPath(job)}/logs`;
    return bounded(options, this.#http.timeoutMs, async (scope) => {
      for (let text = "", offset = 0; ;) {
        const { body } = await this.#http.send<Wire<"Log">>(get(path, { offset }), scope);
        if (!body.text) return text;
        text += body.text;
        offset = body.next;
      }
    });
  }

  /** Refers to a job's files. A name stands for the newest file that has it. */
  attachments(job: string | JobRef): Attachments {
    const http = this.#http;
    return new Attachments({ jobPath: jobPath(job), send: http.send.bind(http), defaultTimeoutMs: http.timeoutMs });
  }

  /**
   * Cancels a job, given by its id or {@link KeyOptions | key}. A running one is asked to stop, or with `force` is taken
   * from its worker.
   */
  async cancel(
    job: string | JobRef,
    options: ActionOptions & KeyOptions & { force?: boolean | undefined } = {},
  ): Promise<void> {
    refuseUnknown(options, ["reason", "force", ...KEY_OPTIONS]);
    await withJobId(this.#http, job, options, (id, headers, scope) =>
      this.#http.send({ ...action(id, "cancel", options, "force"), headers }, scope),
    );
  }

  /**
   * Runs a failed or cancelled job again, and returns the names of the saved steps that will run again. By default it
   * keeps its steps, and so resumes where it ended. With `keepSteps: false` it starts over, and with `fromStep` it runs
   * again from the step or wait of that name.
   */
  async restart(
    job: string | JobRef,
    options: ActionOptions & { keepSteps?: boolean | undefined; fromStep?: string | undefined } = {},
  ): Promise<string[]> {
    const { repeats } = await this.#act<{ repeats?: string[] }>(job, "restart", options, "keepSteps", "fromStep");
    return repeats ?? [];
  }

  /** Lists the steps, spawns, waits and patches of a job, given by its id or {@link KeyOptions | key}, in order. */
  async steps(job: string | JobRef, options: KeyOptions = {}): Promise<StepEntry[]> {
    refuseUnknown(options, KEY_OPTIONS);
    const { body } = await withJobId(this.#http, job, options, (id, headers, scope) =>
      this.#http.send<Page<Wire<"JournalEntry">>>({ ...get(`${jobPath(id)}/journal`), headers }, scope),
    );
    return body.items.map((raw) => toStepEntry(raw, this.#http.cipher));
  }

  /**
   * Adds a job that has the saved steps and the stream of another from before `fromStep`, and goes on from there. The
   * original is given by its id or {@link KeyOptions | key}. It may be in any state, and is not changed.
   *
   * What had not ended when that step began runs again, so later approvals are asked for again. The fork has the
   * original's options, metadata and input files, but not its keys.
   */
  fork<Result = unknown, Signals = unknown, Events = unknown>(
    job: string | JobRef<Result, Signals, Events>,
    options: ForkOptions & { dryRun?: false | undefined },
  ): Promise<Forked<Result, Signals, Events>>;
  /** Adds nothing, and says what a fork would run again. */
  fork(job: string | JobRef, options: ForkOptions & { dryRun: true }): Promise<ForkPlan>;
  /** Either of those. */
  fork<Result = unknown, Signals = unknown, Events = unknown>(
    job: string | JobRef<Result, Signals, Events>,
    options: ForkOptions,
  ): Promise<Forked<Result, Signals, Events> | ForkPlan>;
  fork(job: string | JobRef, options: ForkOptions): Promise<Forked | ForkPlan> {
    return fork(this.#http, this.#hooks.enqueue, job, options);
  }

  /** Restarts the failed jobs of a job's workflow, and those that they cancelled. They keep their steps. */
  async retry(job: string | JobRef, options: ActionOptions = {}): Promise<Retried> {
    const { changed, refused, refusals } = await this.#act<Wire<"Retried">>(job, "retry", options);
    return { changed, refused, refusals: refusals.map(({ id, detail }) => ({ id, detail: detail ?? "" })) };
  }

  /**
   * Sends a signal for `waitForSignal` or `takeSignals` to a job, given by its id or {@link KeyOptions | key}. A job gets
   * at most one signal for each `idempotencyKey`, which is random by default.
   *
   * With a `connection`, the signal is sent when your transaction commits, in the same way as an enqueue. That needs the
   * job's `queue`, or a definition's `ref`. If the job is missing or has finished, a ledger in your database refuses the
   * statement, and a relay quarantines the outbox's row.
   */
  signal<Signals, Name extends SignalName<Signals>>(
    job: string | JobRef<unknown, Signals>,
    name: Name,
    ...rest: SignalArguments<SignalPayload<NoInfer<Signals>, NoInfer<Name>>>
  ): Promise<void>;
  signal(job: string | JobRef, name: string, payload?: unknown, options: SignalOptions = {}): Promise<void> {
    const { cipher } = this.#http;
    if ((options as SignalOptions | null)?.connection === undefined) return this.#send(job, name, payload, options);
    // Not `async`, so that an error rolls a synchronous transaction back.
    refuseUnknown(options, ["connection", "wake", ...KEY_OPTIONS]);
    const queue = options.queue ?? definitionOf(job)?.queue;
    if (!queue) throw new ValidationError("a signal in a transaction needs the option queue, or a definition's ref");
    const target = checkLabel("a job's id or key", typeof job === "string" ? job : job.id);
    cipher.refuseLateKeys();
    const json = cipher.encrypt("payload", encode("payload", payload), target);
    return this.#producer
      .signal(qualify(queue), target, checkName("a signal's name", name), json, options)
      .then(() => undefined);
  }

  async #send(job: string | JobRef, name: string, payload: unknown, options: SignalOptions): Promise<void> {
    refuseUnknown(options, ["idempotencyKey", "connection", "wake", ...KEY_OPTIONS]);
    const keyed = { "idempotency-key": keyHeader(options.idempotencyKey ?? randomUUID()) };
    const json = encode("payload", payload);
    this.#http.cipher.refuseLateKeys();
    await withJobId(this.#http, job, options, (id, ofQueue, scope) => {
      const headers = { ...keyed, ...ofQueue };
      const body = withMember({ name }, "payload", this.#http.cipher.encrypt("payload", json, id));
      return this.#http.send({ method: "POST", path: `${jobPath(id)}/signal`, headers, body }, scope);
    });
  }

  /**
   * Lists the signals that the handler of a job, given by its id or {@link KeyOptions | key}, has not taken. Those of one
   * name are in the order of their arrival. One can arrive after the handler's last look, so ask once the job has finished.
   */
  async unreadSignals(job: string | JobRef, options: KeyOptions = {}): Promise<Signal[]> {
    refuseUnknown(options, KEY_OPTIONS);
    const { body } = await withJobId(this.#http, job, options, (id, headers, scope) =>
      this.#http.send<Page<Wire<"Signal">>>({ ...get(`${jobPath(id)}/signals`), headers }, scope),
    );
    const { cipher } = this.#http;
    return body.items.map(({ name, payload }) => ({ name, payload: cipher.decrypt(`the signal "${name}"`, payload) }));
  }

  /** Lists the children that a job awaits, in the order in which it spawned them. */
  children(job: string | JobRef, options: LinkOptions = {}): AsyncGenerator<LinkedJob, void> {
    return this.#linked(job, "children", options);
  }

  /** Counts the children that a job awaits, by status. */
  async childCounts(job: string | JobRef, options: CallOptions = {}): Promise<ChildCounts> {
    return toChildCounts(await this.#read(`${jobPath(job)}/children/counts`, options));
  }

  /** Lists the jobs that a job runs after, in the order of its `after`. */
  dependencies(job: string | JobRef, options: LinkOptions = {}): AsyncGenerator<LinkedJob, void> {
    return this.#linked(job, "dependencies", options);
  }

  /** Reads the workflow around a job. */
  async graph(job: string | JobRef, options: CallOptions = {}): Promise<Graph> {
    return this.#read(`${jobPath(job)}/graph`, options);
  }

  /**
   * Closes the idle connections. The client stays usable, and calls in progress go on.
   *
   * Once a thread has closed each client that has used a private server, that server closes its connections to
   * PostgreSQL, so a test can drop the database. The server keeps running.
   */
  close(): void {
    this.#http.transport.close();
  }

  #read<Body>(path: string, options: CallOptions): Promise<Body> {
    refuseUnknown(options, CALL_OPTIONS);
    return this.#http.call(get(path), options);
  }

  async *#linked(job: string | JobRef, route: string, options: LinkOptions): AsyncGenerator<LinkedJob, void> {
    refuseUnknown(options, ["status", ...CALL_OPTIONS]);
    const path = `${jobPath(job)}/${route}`;
    const { status } = options;
    yield* paged(
      (paging) => this.#http.call<Wire<"ResultPage">>(get(path, { status, ...paging }), options),
      (raw) => toLinkedJob(raw, (stored) => this.#http.cipher.tryDecrypt(stored)),
    );
  }

  #act<Body>(job: string | JobRef, name: string, options: ActionOptions, ...flags: string[]): Promise<Body> {
    refuseUnknown(options, ["reason", ...flags, ...CALL_OPTIONS]);
    return this.#http.call(action(job, name, options, ...flags), options);
  }
}

/**
 * An action is not safe to repeat: it takes no idempotency key, and a repeat could act on a job that has been restarted
 * or has failed again.
 */
function action(job: string | JobRef, name: string, options: ActionOptions, ...flags: string[]): Request {
  const body = JSON.stringify(options, ["reason", ...flags]);
  return { method: "POST", path: `${jobPath(job)}/${name}`, body, unrepeatable: true, tryMs: MAX_TRY_MS };
}

/** @internal */
export function defaultUrl(): string {
  return process.env.ACTA_URL || "http://127.0.0.1:7878";
}

/** A process that a test has started must stay away from real ledgers, like the test itself. No other loads the kit. */
function joinTest(): void {
  // eslint-disable-next-line @typescript-eslint/no-require-imports, import-x/no-restricted-paths -- only in a test
  (require("../testing/interception.js") as { install(): void }).install();
}
