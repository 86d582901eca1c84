// The options and results of an enqueue.

import type { JobRef } from "../model/job.js";
import type { CallOptions } from "../runtime/bounds.js";
import type { Connection } from "../transaction/connection.js";

/** For an enqueue through the server. */
export interface EnqueueOptions extends CallOptions {
  /** Makes it safe to repeat the whole call. Without it, each call has a random key, which covers its own retries. */
  idempotencyKey?: string | undefined;
  connection?: undefined;
}

/**
 * For an enqueue in your own transaction, which does not send the job to the server.
 *
 * Your connection writes the job, so it commits or rolls back with your rows. If the database is PostgreSQL and holds
 * the ledger, the job goes to `acta.enqueue_many` and the result has its id. The transaction must then be READ
 * COMMITTED. In any other database, or if the client has the option `outbox`, the job goes into the outbox table. The
 * result is then {@link Staged}, and a relay moves the job to the ledger.
 *
 * A client whose `url` is a database needs no separate relay. Without the option `relay`, it starts its private server
 * and announces a SQLite outbox to it, after which this process and the workers on its machine relay that file. For
 * another database it refuses the enqueue, unless `relay` is that database's URL or `"elsewhere"`. With a shared server,
 * run `orchestrator serve --outbox URL` or `orchestrator outbox relay`.
 *
 * The private server also starts to create the ledger in a PostgreSQL database that has neither that nor an outbox.
 *
 * - Errors of the driver pass through. Roll back after any error, because a `timeout` does not cancel a statement that
 *   has been sent.
 * - What a relay would quarantine as malformed is refused at once. An outbox takes no `ref`, and cannot check that the
 *   ids in `after` exist.
 * - Durations in `runAt` and `expiresAt` count from the database's clock on PostgreSQL, and otherwise from this
 *   machine's.
 * - On MySQL, a prepared statement holds at most 10,922 items.
 *
 * The transactions of better-sqlite3 are synchronous, so write `void client.enqueue(…)` in them. On SQLite, an enqueue
 * runs its statement before it returns, and throws its errors instead of rejecting, which rolls such a transaction
 * back. An asynchronous validator is refused there, unless the connection is an asynchronous Drizzle driver.
 */
export interface TransactionOptions extends CallOptions {
  /** Where it is `undefined`, the job goes to the server, outside any transaction. */
  connection: Connection | undefined;
  /** Notify a PostgreSQL ledger's workers at the commit. By default it is the client's `wake`. */
  wake?: boolean | undefined;
  idempotencyKey?: undefined;
  attachments?: undefined;
}

/** A job in the ledger. */
export interface Added<Result = unknown, Signals = unknown, Events = unknown> extends JobRef<Result, Signals, Events> {
  /** False for a duplicate, and when the `idempotencyKey` has been used before. */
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
