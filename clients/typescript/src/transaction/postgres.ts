// Enqueues in a PostgreSQL transaction: into the ledger if it is in that database, and otherwise into the outbox.

import type { Added, Staged } from "../items/enqueued.js";
import { type CheckedItem, formatItems } from "../items/items.js";
import { ActaError, QueueFullError, ValidationError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import type { Signal } from "../runtime/bounds.js";
import { type Database, findCause } from "./connection.js";
import { missingOutbox, quoteTable, stage } from "./outbox.js";

export type Query = (sql: string, parameters: string[]) => Promise<Partial<Record<string, string>>[]>;

export interface Enqueue {
  queue: string;
  items: CheckedItem[];
  /** A table that takes the jobs even if there is a ledger. */
  outbox: string | undefined;
  wake: boolean;
  /** Set if the client can create a ledger, which may be in the connection's database. */
  createLedger?: (() => Promise<unknown>) | undefined;
}

// Trying the function would abort the caller's transaction where it is missing, and `to_regprocedure` fails without USAGE
// on the schema. All columns are text, so that an application's own type parsers do not matter.
const PROBE = `
  SELECT EXISTS (SELECT FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
                 WHERE n.nspname = 'acta' AND p.proname = 'enqueue_many')::text AS ledger,
         (to_regclass($1::text) IS NOT NULL)::text AS outbox,
         floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint::text AS now`;

// The format of the previous release. On an older ledger, `ENQUEUE` adds nothing and returns no row.
const MIN_FORMAT = 19;

// Some drivers serialize a parameter of the type json a second time.
const ENQUEUE = `
  SELECT id, created::text AS created, payload_differs::text AS differs FROM acta.enqueue_many($1::text, $2::text::json)
  WHERE (SELECT format FROM acta.ledger WHERE one) >= ${MIN_FORMAT}`;

const SIGNAL = "SELECT acta.signal($1::text, $2::text, $3::text, $4::text::json) AS id";
const WAKE = "SELECT acta.wake($1::text)::text AS woken";
const INSUFFICIENT_PRIVILEGE = "42501";
const QUEUE_FULL = "ACTA8";

export const OLD_LEDGER = "the ledger is too old for that; upgrade `orchestrator`, and run `orchestrator migrate`";

interface Findings {
  usesOutbox: boolean;
  nowMs: number;
}

// Connections that are known to reach a ledger. What a database lacks is not relied on, because a migration can add it.
const withLedger = new WeakSet<object>();

export async function enqueueOnPostgres(
  database: Database,
  enqueue: Enqueue,
  signal: Signal,
  refuseOutbox?: () => never,
): Promise<(Added | Staged)[]> {
  const { queue, items, outbox, wake } = enqueue;
  const { identity } = database;
  const query = queryOn(database, signal);

  const hasRelativeTime = items.some(
    ({ fields }) => typeof fields.runAt === "number" || typeof fields.expiresAt === "number",
  );
  let nowMs;
  if (outbox || !identity || !withLedger.has(identity) || hasRelativeTime) {
    let found = await probe(query, outbox, enqueue.createLedger);
    if (found.usesOutbox && refuseOutbox) {
      // This may be the database of a ledger that no request has created yet.
      if (!outbox) await enqueue.createLedger?.();
      found = await probe(query, outbox);
      if (found.usesOutbox) refuseOutbox();
    }
    nowMs = found.nowMs;
    if (found.usesOutbox) return stage(database, outbox, queue, items, nowMs);
    if (identity) withLedger.add(identity);
  }

  const [{ fields, payload }] = items as [CheckedItem];
  const written = fields.signalTo
    ? query(SIGNAL, [queue, fields.signalTo, String(fields.name), payload])
    : query(ENQUEUE, [queue, formatItems(items, nowMs)]);
  const rows = await written.catch((error: unknown) => {
    const full = findCause(error, ({ code }) => code === QUEUE_FULL);
    if (full) throw Object.assign(new QueueFullError(messageOf(full)), { cause: error });
    if (identity) withLedger.delete(identity);
    if (!findCause(error, ({ code }) => code === INSUFFICIENT_PRIVILEGE)) throw error;
    const fix = "have its owner run SELECT acta.grant_to('ROLE'), or set the client's option `outbox`";
    throw new ActaError(`this role may not use the ledger in its database; ${fix}`, { cause: error });
  });
  if (rows.length < items.length) throw new ActaError(OLD_LEDGER);
  if (wake) await query(WAKE, [queue]);
  return rows.map((row, index) => {
    const created = row.created === "true";
    const replaced = !created && items[index]?.fields.onDuplicate === "replace";
    return { id: String(row.id), created, payloadDiffers: row.differs === "true", replaced };
  });
}

export function queryOn(database: Database, signal?: Signal): Query {
  return async (sql, parameters) => {
    const rows = rowsOf(await database.query(sql, parameters));
    // After a timeout the caller may have ended the transaction, and the next statement would run outside it.
    signal?.throwIfAborted();
    return rows;
  };
}

/** Finds out where the jobs go, and the database's time. */
export async function probe(
  query: Query,
  outbox: string | undefined,
  createLedger?: Enqueue["createLedger"],
): Promise<Findings> {
  const [found] = await query(PROBE, [quoteTable("postgres", outbox)]);
  if (!found?.now) throw unreadable();
  const usesOutbox = outbox !== undefined || found.ledger !== "true";
  if (!usesOutbox || found.outbox === "true") return { usesOutbox, nowMs: Number(found.now) };
  if (outbox !== undefined || !createLedger) throw missingOutbox("postgres", outbox);
  await createLedger();
  return probe(query, outbox);
}

function rowsOf(result: unknown): Partial<Record<string, string>>[] {
  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | null | undefined)?.rows;
  if (!Array.isArray(rows)) throw unreadable();
  return rows as Record<string, string>[];
}

function unreadable(): ValidationError {
  return new ValidationError(
    "on PostgreSQL, connection.query must return the rows as objects, or an object with `rows`",
  );
}
