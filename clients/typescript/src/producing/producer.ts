// Enqueues through the server, or in the caller's transaction.

import { uploadInputs } from "../attachments/upload.js";
import { writeThrough, writeThroughAtOnce } from "../hooks/enqueue-hooks.js";
import type { Hooks } from "../hooks/middleware.js";
import { activeTraceparent, traceHeaders } from "../hooks/tracing.js";
import { type Batch, prepare, type Target } from "../items/batch.js";
import type { Added, EnqueueOptions, Staged, TransactionOptions } from "../items/enqueued.js";
import { type CheckedItem, formatItems, JOB_OPTIONS, type NamedItem } from "../items/items.js";
import { ActaError, refuseUnknown, ValidationError } from "../model/errors.js";
import { bareNamesHeader, checkFlag, keyHeader, newEnqueueKey } from "../model/names.js";
import { limitMs } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import type { Announcer } from "../private-server/announcer.js";
import { isPostgresUrl } from "../private-server/url.js";
import { bounded, CALL_OPTIONS, CallSignal, checkSignal, onAbort, type Scope } from "../runtime/bounds.js";
import { program } from "../runtime/program.js";
import type { Post } from "../sharing/caller.js";
import { Lines } from "../sharing/lines.js";
import { adapt, type Database } from "../transaction/connection.js";
import type { Enqueue } from "../transaction/postgres.js";
import { writerOf } from "../transaction/writer.js";
import { batchTryMs, type Http, type Request } from "../transport/http.js";

type Options = Omit<EnqueueOptions, "connection"> & Partial<Omit<TransactionOptions, "idempotencyKey" | "attachments">>;

const MAX_ITEMS = 250_000;
const OPTIONS = [...CALL_OPTIONS, "idempotencyKey", "connection", "wake"];
const SINGLE_OPTIONS = [...JOB_OPTIONS, ...OPTIONS];
const NAMED_SINGLE_OPTIONS = ["name", ...SINGLE_OPTIONS];
// A private server opens or creates its ledger at the first request.
const OPEN: Request = { method: "GET", path: "/healthz", answersInText: true };

export class Producer {
  readonly #lines = new Lines();

  constructor(
    private readonly http: Http,
    private readonly wake: boolean,
    private readonly hooks: Hooks["enqueue"],
    /** Set if the client has a private server, and lacks the option `relay`. */
    private readonly announcer: Announcer | undefined,
  ) {}

  one(target: Target, payload: unknown, options: Options & NamedItem): Promise<Added | Staged> {
    const results = this.#enqueue(target, options, () => {
      refuseUnknown(options, target.definition ? SINGLE_OPTIONS : NAMED_SINGLE_OPTIONS);
      const item: Record<string, unknown> = { payload };
      for (const [name, value] of Object.entries(options)) if (!OPTIONS.includes(name)) item[name] = value;
      return prepare(this.http.cipher, target, [item], 1, true);
    });
    const first = results.then(([result]) => result as Added | Staged);
    return this.#announced(first, options);
  }

  many(target: Target, items: Iterable<NamedItem>, options: Options): Promise<(Added | Staged)[]> {
    const results = this.#enqueue(target, options, () => {
      refuseUnknown(options, OPTIONS);
      return prepare(this.http.cipher, target, items, MAX_ITEMS);
    });
    return this.#announced(results, options);
  }

  /** The rows are written by then, so the call's timeout must not end this wait. */
  #announced<T>(written: Promise<T>, options: Options | null): Promise<T> {
    return this.announcer && options?.connection !== undefined ? this.announcer.after(written) : written;
  }

  /** Not `async`: a synchronous transaction awaits nothing, so only an error that is thrown at once rolls it back. */
  #enqueue({ queue }: Target, options: Options, makeBatch: () => Batch): Promise<(Added | Staged)[]> {
    refuseInStartingChild("enqueue");
    const connection = (options as Options | null)?.connection;
    const database = connection === undefined ? undefined : adapt(connection);
    if (database?.maybeSynchronous) return this.#stageAtOnce(database, queue, makeBatch(), checked(options));
    return bounded(options, this.http.timeoutMs, async (scope) => {
      const batch = makeBatch();
      const wake = checkFlag("wake", options.wake ?? this.wake);
      return writeThrough<(Added | Staged)[]>(this.hooks, batch, async (items) => {
        if (database) adaptToTransaction(items, options);
        if (items.length === 0) return [];
        // After a timeout the caller may have ended the transaction, and a statement would run outside it.
        scope.signal.throwIfAborted();
        if (!database) {
          for (const item of items) item.givenQueue = batch.target.givenQueue;
          return this.#lines.add(queue, items, options.idempotencyKey, scope, (...all) => this.#post(queue, ...all));
        }
        return this.#write(database, { queue, items, outbox: this.http.outbox, wake }, scope);
      });
    });
  }

  /** Sends a signal in the caller's transaction. In an outbox, the lane keeps the signals of one job in order. */
  signal(queue: string, job: string, name: string, payload: string, options: Options): Promise<unknown> {
    const database = adapt(options.connection);
    const items = [{ given: {}, payload, fields: { signalTo: job, lane: job, name } }];
    const enqueue = { queue, items, outbox: this.http.outbox, wake: checkFlag("wake", options.wake ?? this.wake) };
    const written = database.maybeSynchronous
      ? this.#writeAtOnce(database, queue, items, checked(options))
      : bounded(options, this.http.timeoutMs, async (scope) => this.#write(database, enqueue, scope));
    return this.#announced(written, options);
  }

  #write(database: Database, enqueue: Enqueue, scope: Scope): (Added | Staged)[] | Promise<(Added | Staged)[]> {
    const writer = writerOf(this.http, this.announcer);
    if (database.dialect !== "postgres") return writer.toOutbox(database, enqueue, scope.signal);
    const createLedger = isPostgresUrl(this.http.transport.url()) ? () => this.http.send(OPEN, scope) : undefined;
    return writer.toPostgres(database, { createLedger, ...enqueue }, scope.signal);
  }

  #stageAtOnce(database: Database, queue: string, batch: Batch, options: Options): Promise<Staged[]> {
    return writeThroughAtOnce(this.hooks, batch, (items) => {
      adaptToTransaction(items, options);
      return this.#writeAtOnce(database, queue, items, options);
    });
  }

  /** Runs the statement before it returns, so that the job cannot be written after the transaction has ended. */
  #writeAtOnce(database: Database, queue: string, items: CheckedItem[], options: Options): Promise<Staged[]> {
    const enqueue = { queue, items, outbox: this.http.outbox, wake: false };
    const ended = new CallSignal();
    const staged = items.length === 0 ? [] : writerOf(this.http, this.announcer).toOutbox(database, enqueue, ended);
    if (Array.isArray(staged)) return Promise.resolve(staged);
    return bounded(options, this.http.timeoutMs, ({ signal }) => {
      onAbort(signal, () => ended.abort(signal.reason));
      return staged;
    });
  }

  async #post(queue: string, ...[items, scope, key, shared]: Parameters<Post>): Promise<Added[]> {
    // First, so that an invalid key is refused before any upload.
    const headers = { "idempotency-key": key === undefined ? newEnqueueKey() : keyHeader(key) };
    const bareNames = bareNamesHeader(items.find(({ givenQueue }) => givenQueue !== queue)?.givenQueue);
    Object.assign(headers, !shared && traceHeaders(), bareNames);
    if (items.some(({ files }) => files)) await uploadInputs(this.http.send.bind(this.http), queue, items, scope, key);
    const path = `/queues/${queue}/items${shared && items.length > 1 ? "?shared=true" : ""}`;
    const json = `{"items":${formatItems(items)}}`;
    const request: Request = { method: "POST", path, body: json, headers, tryMs: batchTryMs(items.length), ...shared };
    const { body } = await this.http.send<Wire<"AddedItems">>(request, scope);
    for (const warning of body.warnings ?? []) this.http.logger.warn(`${queue}: ${warning}`);
    return body.items.map(({ id, created, payloadDiffers = false, replaced = false }) => ({
      id,
      created,
      payloadDiffers,
      replaced,
    }));
  }
}

/** For a call that adds jobs. */
export function refuseInStartingChild(call: "enqueue" | "fork"): void {
  if (!program.isStarting) return;
  throw new ActaError(
    `each child process runs this program up to run(), and would repeat this ${call}; ` +
      "give `isolation` a module, or a bundle, that only exports the worker",
  );
}

/** For a statement that runs before `bounded` could refuse the call. */
function checked(options: Options): Options {
  if (options.timeout !== undefined) limitMs("timeout", options.timeout);
  checkSignal(options.signal);
  options.signal?.throwIfAborted();
  return options;
}

function adaptToTransaction(items: CheckedItem[], options: Options): void {
  if (options.idempotencyKey !== undefined) {
    throw new ValidationError("idempotencyKey applies only over HTTP; with a connection, use dedupKey");
  }
  if (items.some(({ files }) => files)) {
    throw new ValidationError(
      "attachments cannot be written in your transaction; enqueue this job without a connection",
    );
  }
  const traceparent = activeTraceparent();
  if (traceparent) for (const { fields } of items) fields.traceparent ??= traceparent;
}
