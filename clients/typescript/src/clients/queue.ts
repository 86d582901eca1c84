import { type Target, targetNamed } from "../items/batch.js";
import type { Added, EnqueueOptions, Staged, TransactionOptions } from "../items/enqueued.js";
import type { JobOptions, NamedItem } from "../items/items.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { type Job, toJob } from "../model/job.js";
import { bareNamesHeader, checkLabel } from "../model/names.js";
import { formatMoment, moment, type Time } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import type { Producer } from "../producing/producer.js";
import { deleteSchedule, putSchedule, type Schedule, type ScheduleOptions } from "../producing/schedules.js";
import { CALL_OPTIONS, type CallOptions } from "../runtime/bounds.js";
import { brand } from "../runtime/copies.js";
import { get, type Http, type Page, paged } from "../transport/http.js";

/** `timeout` bounds the request for each page. */
export interface FindOptions extends CallOptions {
  /** A status of this kind of queue, or a state. */
  status?: string | undefined;
  key?: string | undefined;
  lane?: string | undefined;
  name?: string | undefined;
  /** Of the job's creation. A duration counts back from now. */
  since?: Time | undefined;
  until?: Time | undefined;
}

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
   * Lists matching jobs, newest first, without claiming them. An empty `key`, `lane` or `name` matches nothing.
   *
   * The queue must exist.
   */
  async *find(options: FindOptions = {}): AsyncGenerator<Job, void> {
    refuseUnknown(options, ["status", "key", "lane", "name", "since", "until", ...CALL_OPTIONS]);
    const { status, key, lane, name } = options;
    for (const [what, value] of Object.entries({ key, lane, name })) {
      if (value !== undefined && typeof value !== "string") throw new ValidationError(`${what} must be a string`);
    }
    if (status !== undefined) checkLabel("status", status);
    const [since, until] = (["since", "until"] as const).map((what) => {
      return options[what] === undefined ? undefined : formatMoment(moment(what, options[what]));
    });
    // The server reads an empty filter as none, and would list every job.
    if (key === "" || lane === "" || name === "") return;
    const filter = { status, key, lane, name, since, until };
    const path = `/queues/${this.name}/items`;
    const headers = bareNamesHeader(this.target.givenQueue);
    yield* paged(
      (paging) => this.#http.call<Page<Wire<"Item">>>({ ...get(path, { ...filter, ...paging }), headers }, options),
      (raw) => toJob(raw, this.#http.cipher),
    );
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
