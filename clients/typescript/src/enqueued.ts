// The options and results of an enqueue.

import type { CallOptions } from "./bounds.js";
import type { JobRef } from "./job.js";
import type { Connection } from "./transaction/connection.js";

/** For an enqueue over HTTP. */
export interface EnqueueOptions extends CallOptions {
  /** Makes it safe to repeat the whole call. Without it, each call has a random key, which covers its own retries. */
  idempotencyKey?: string | undefined;
  connection?: undefined;
}

/** For an enqueue in your own transaction, which makes no HTTP request. */
export interface TransactionOptions extends CallOptions {
  /** Where it is `undefined`, the job goes over HTTP, outside any transaction. */
  connection: Connection | undefined;
  /** Notify a PostgreSQL ledger's workers at the commit. By default it is the client's `wake`. */
  wake?: boolean | undefined;
  idempotencyKey?: undefined;
  attachments?: undefined;
}

/** A job in the ledger. */
export interface Added<Result = unknown> extends JobRef<Result> {
  /** False for a duplicate, and when a retry found that its first request had arrived. */
  readonly created: boolean;
  /** True for a duplicate whose payload is not that of the existing job. */
  readonly payloadDiffers: boolean;
  /** True if, with `onDuplicate: "replace"`, the existing job got this payload. */
  readonly replaced: boolean;
}

/** A row in an outbox. It has no id until a relay delivers it. */
export interface Staged {
  readonly id: undefined;
}
