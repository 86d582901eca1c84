import { type Target, targetNamed } from "../items/batch.js";
import type { Added, EnqueueOptions, Staged, TransactionOptions } from "../items/enqueued.js";
import type { JobOptions, NamedItem } from "../items/items.js";
import { refuseUnknown } from "../model/errors.js";
import type { Job } from "../model/job.js";
import { storeNow } from "../producing/declaration.js";
import { findAll, type FindOptions, findPage, type FindPageOptions, type JobPage } from "../producing/find.js";
import { declareLimit, deleteLimit, type LimitOptions } from "../producing/limits.js";
import type { Producer } from "../producing/producer.js";
import { deleteSchedule, putSchedule, type Schedule, type ScheduleOptions } from "../producing/schedules.js";
import { declareSettings, type QueueSettings } from "../producing/settings.js";
import { CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import { brand } from "../runtime/copies.js";
import type { Http } from "../transport/http.js";

type Named = JobOptions & { name?: string | undefined };

/** A queue, from `Client.queue`, for jobs without a definition. Its first job creates it. */
export class Queue {
  /** The qualified name, such as `jobs/mail`. */
  readonly name: string;
  /** @internal */
  readonly target: Target;
  readonly #http: Http;
  readonly #producer: Producer;

  /** @internal */
  constructor(http: Http, producer: Producer, name: string) {
    this.target = targetNamed(name);
    this.name = this.target.queue;
    this.#http = http;
    this.#producer = producer;
  }

  /** Adds one job. The option `name` selects its handler. */
  enqueue(payload?: unknown, options?: Named & EnqueueOptions): Promise<Added>;
  /** Adds one job in your transaction. */
  enqueue(payload: unknown, options: Named & TransactionOptions): Promise<Added | Staged>;
  enqueue(payload?: unknown, options: Named & (EnqueueOptions | TransactionOptions) = {}): Promise<Added | Staged> {
    return this.#producer.one(this.target, payload, options);
  }

  /** Adds all items or none, up to 32 MiB in total. */
  enqueueMany(items: Iterable<NamedItem>, options?: EnqueueOptions): Promise<Added[]>;
  /** Adds all items in your transaction. */
  enqueueMany(items: Iterable<NamedItem>, options: TransactionOptions): Promise<(Added | Staged)[]>;
  enqueueMany(
    items: Iterable<NamedItem>,
    options: EnqueueOptions | TransactionOptions = {},
  ): Promise<(Added | Staged)[]> {
    return this.#producer.many(this.target, items, options);
  }

  /**
   * Returns one page of the matching jobs, newest first. For the next, pass its `cursor` with the same filters.
   *
   * ```typescript
   * const { jobs, cursor } = await queue.find({ metadata: { customer: "acme" }, limit: 20 });
   * ```
   */
  find(options: FindPageOptions): Promise<JobPage>;
  /** Lists all matching jobs, newest first, without claiming them. A queue that does not exist has none. */
  find(options?: FindOptions & { limit?: undefined }): AsyncGenerator<Job, void>;
  find(options: FindOptions & { limit?: number | undefined } = {}): Promise<JobPage> | AsyncGenerator<Job, void> {
    return (options as typeof options | null)?.limit === undefined
      ? findAll(this.#http, this.target, options)
      : findPage(this.#http, this.target, options as FindPageOptions);
  }

  /**
   * Changes the given settings, and creates the queue if necessary. It needs the right `operate`. At start-up use
   * `Worker.configure`, which does not wait for the ledger.
   */
  async configure(settings: QueueSettings, options: CallOptions = {}): Promise<void> {
    refuseUnknown(options, CALL_OPTIONS);
    await storeNow(this.#http, declareSettings(this.#http.logger, this.target, settings), options);
  }

  /**
   * Creates or replaces a limit, which also applies to the jobs that are already queued. Setting it again keeps what it
   * has counted. It needs the right `operate`. At start-up use `Worker.limit`, which does not wait for the ledger.
   *
   * Deleting the code does not remove it; call `removeLimit`.
   */
  async setLimit(name: string, limit: LimitOptions, options: CallOptions = {}): Promise<void> {
    refuseUnknown(options, CALL_OPTIONS);
    await storeNow(this.#http, declareLimit(this.#http.logger, this.target, name, limit), options);
  }

  /** Removes a limit from this queue, if it has it. */
  async removeLimit(name: string, options: CallOptions = {}): Promise<void> {
    refuseUnknown(options, CALL_OPTIONS);
    await deleteLimit(this.#http, this.target, name, options);
  }

  /** Creates or replaces a schedule, which fires until it is removed. `job` is the jobs' name; by default the schedule's. */
  schedule(
    name: string,
    options: ScheduleOptions & { job?: string | undefined; payload?: unknown },
  ): Promise<Schedule> {
    return putSchedule(this.#http, this.target, name, options);
  }

  /** Removes a schedule, if it exists. */
  unschedule(name: string, options: CallOptions = {}): Promise<void> {
    return deleteSchedule(this.#http, this.target, name, options);
  }
}

brand({ Queue });
