// What an enqueue with a connection does during a test: it records the jobs, and how to learn whether they commit.
// A real ledger gets nothing, and an outbox gets rows that no relay delivers.

import { randomBytes } from "node:crypto";
import type { Added, Staged } from "../items/enqueued.js";
import { formatItems } from "../items/items.js";
import { ActaError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { MissingPackage } from "../runtime/packages.js";
import { andThen, type Database, findCause, orCatch } from "../transaction/connection.js";
import { quoteTable, stage } from "../transaction/outbox.js";
import { type Enqueue, enqueueOnPostgres, probe, type Query, queryOn } from "../transaction/postgres.js";
import { fileOf } from "../transaction/relay.js";
import type { Writer } from "../transaction/writer.js";
import { asSqlite, dialectOf, query, urlOf } from "./databases.js";
import type { Entry } from "./journal.js";
import type { TestLedger } from "./ledger.js";
import { predict } from "./results.js";

// The message gives the innermost savepoint an id without writing to any table. PostgreSQL has no function that returns
// this id, but it is the youngest that the session has locked. The locks have only its lower 32 bits.
const TRANSACTION = `
  WITH assigned AS MATERIALIZED (
    SELECT pg_logical_emit_message(true, 'acta-test', ''), pg_current_xact_id()::text::bigint AS top)
  SELECT (SELECT max(top + ((transactionid::text::bigint - top) & 4294967295))
          FROM pg_catalog.pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid')::text AS id
  FROM assigned`;
const IDENTITY = "SELECT concat(current_database(), ' ', extract(epoch FROM pg_postmaster_start_time())) AS identity";
const ISOLATION = "SELECT upper(current_setting('transaction_isolation')) AS level";
const QUALIFIED = "SELECT (pg_identify_object('pg_class'::regclass, to_regclass($1::text), 0)).identity AS name";
// A relay leaves a deferred row alone until its time, which here is in the year 9999.
const HELD = { status: "1", until_ms: "253402300799000" };
// PostgreSQL's, MySQL's and MariaDB's.
const CHECK_VIOLATIONS: unknown[] = ["23514", 3819, 4025];
const FIX = "pass its URL as startServer({ database: url })";

export function writerFor(ledger: TestLedger): Writer {
  return {
    async toPostgres(database, enqueue, signal) {
      const run = queryOn(database, signal);
      if (await isTheTestsDatabase(ledger, run)) return enqueueOnPostgres(database, enqueue, signal);
      const { usesOutbox, nowMs } = await probe(run, enqueue.outbox);
      if (!usesOutbox) return divert(ledger, database, enqueue, run);
      return hold(ledger, database, locate(ledger, database), enqueue, nowMs, async (table) => ({
        table: (await run(QUALIFIED, [table]))[0]?.name ?? table,
        transaction: await transactionOf(run),
      }));
    },
    toOutbox: (database, enqueue, signal) =>
      andThen(locate(ledger, database) ?? askForUrl(ledger, database), (url) => {
        // After a timeout the caller may have ended the transaction, and the statement would run outside it.
        signal.throwIfAborted();
        const describe = async (table: string) => ({ table: await qualify(database, table) });
        return hold(ledger, database, url, enqueue, Date.now(), describe);
      }),
  };
}

export async function isTheTestsDatabase(ledger: TestLedger, run: Query): Promise<boolean> {
  const url = ledger.settings.ledgerDatabase;
  if (!url) return false;
  const identity = (await run(IDENTITY, []))[0]?.identity;
  try {
    return (await query(url, IDENTITY))[0] === identity;
  } catch (error) {
    if (!(error instanceof MissingPackage)) throw error;
    // The kit cannot use the application's driver, so it has only the name to compare.
    return identity?.startsWith(`${decodeURIComponent(new URL(url).pathname.slice(1))} `) ?? false;
  }
}

/** For a database that holds a real ledger. */
async function divert(ledger: TestLedger, database: Database, enqueue: Enqueue, run: Query): Promise<Added[]> {
  const level = (await run(ISOLATION, []))[0]?.level ?? "unknown";
  if (level !== "READ COMMITTED")
    throw new ActaError(`the ledger requires a READ COMMITTED transaction, but this one is ${level}`);
  const url = await observable(ledger, database);
  const results = enqueue.items[0]?.fields.signalTo ? [] : await predict(ledger, enqueue.queue, enqueue.items);
  const ids = results.map(({ id }) => id);
  ledger.journal.add({ ...newEntry(enqueue, url), transaction: await transactionOf(run), ids });
  return results;
}

/** The URL at which the kit can see what this database commits. */
export async function observable(ledger: TestLedger, database: Database): Promise<string> {
  const url = locate(ledger, database);
  const refuse = (why: string) =>
    new ActaError(`the test kit cannot connect to this database to see whether the transaction commits; ${why}`);
  if (!url) throw refuse(FIX);
  await query(url, "SELECT 1").catch((error: unknown) => {
    throw refuse(error instanceof MissingPackage ? error.message : `${FIX} (${messageOf(error)})`);
  });
  return url;
}

/** MySQL and SQLite have no id of a transaction to ask about, so a held row in the outbox stands for the step. */
export async function holdStep(
  ledger: TestLedger,
  database: Database,
  entry: Entry,
  outbox: string | undefined,
  { isDelivered = true } = {},
): Promise<void> {
  const item = { given: {}, payload: "null", fields: {} };
  await stage(database, outbox, entry.queue, [item], Date.now(), heldAs(entry));
  const sqlite = asSqlite(database);
  if (!entry.database && sqlite) ledger.commits.watch(entry.name, sqlite);
  ledger.journal.add({ ...entry, table: await qualify(database, quoteTable(database.dialect, outbox)) });
  if (!isDelivered) ledger.journal.end(entry, []);
}

/** Whether this connection sees the held row. A query function need not return rows, but the table refuses this status. */
export async function isHeld(database: Database, name: string, outbox: string | undefined): Promise<boolean> {
  try {
    await database.query(`UPDATE ${quoteTable(database.dialect, outbox)} SET status = -1 WHERE message = ?`, [name]);
    return false;
  } catch (error) {
    if (isCheckViolation(error)) return true;
    throw error;
  }
}

/** SQLite's drivers have no code in common. */
function isCheckViolation(error: unknown): boolean {
  const isRefused = ({ code, errno, message }: Record<string, unknown>) =>
    CHECK_VIOLATIONS.includes(errno ?? code) || /CHECK constraint failed/.test(String(message));
  return findCause(error, isRefused) !== undefined;
}

/** The session may have chosen another MySQL database than the one that it connected to. */
async function qualify(database: Database, table: string): Promise<string> {
  if (database.dialect !== "mysql" || !urlOf(database) || table.includes(".")) return table;
  const [[row]] = (await database.query("SELECT DATABASE() AS name", [])) as [[{ name: string }]];
  return `\`${row.name}\`.${table}`;
}

/** For an outbox. It returns a promise only if the driver does, and then `describe` completes the entry. */
function hold(
  ledger: TestLedger,
  database: Database,
  url: string | undefined,
  enqueue: Enqueue,
  nowMs: number,
  describe: (table: string) => Promise<Partial<Entry>>,
): Staged[] | Promise<Staged[]> {
  const sqlite = asSqlite(database);
  if (!url && !sqlite) return stageUnread(ledger, database, enqueue, nowMs);
  const entry = { ...newEntry(enqueue, url), table: quoteTable(database.dialect, enqueue.outbox) };
  const record = (results: Staged[], details: Partial<Entry> = {}) => {
    if (!url && sqlite) ledger.commits.watch(entry.name, sqlite);
    ledger.journal.add({ ...entry, ...details });
    return results;
  };
  const staged = stage(database, enqueue.outbox, enqueue.queue, unordered(enqueue), nowMs, heldAs(entry));
  return Array.isArray(staged)
    ? record(staged)
    : staged.then(async (done) => record(done, await describe(entry.table)));
}

/**
 * For an outbox that the kit cannot read. Its rows are held, unless the test may relay them itself. The kit cannot
 * delete them either, so the statement fails if a relay holds the outbox, or has delivered from it before the test.
 */
function stageUnread(ledger: TestLedger, database: Database, enqueue: Enqueue, nowMs: number) {
  const { outbox, queue, items } = enqueue;
  if (ledger.settings.hasRelay) return stage(database, outbox, queue, items, nowMs);
  const source = quoteTable(database.dialect, outbox).replace(/.$/, "_source$&");
  const isServed = `relay IS NOT NULL OR since_ms < ${ledger.startedAtMs}`;
  const mayRelay = ledger.listed.otherServers === "allow";
  const constants = mayRelay ? { status: "0" } : heldAs(newEntry(enqueue, undefined));
  const status = `(SELECT CASE WHEN ${isServed} THEN -1 ELSE ${constants.status} END FROM ${source})`;
  const explain = (error: unknown): never => {
    if (!isCheckViolation(error)) throw error;
    throw new ActaError(`the test kit cannot read this outbox, which a real relay uses; ${FIX}`, { cause: error });
  };
  ledger.hasUnreadRows = true;
  const rows = mayRelay ? items : unordered(enqueue);
  return orCatch(() => stage(database, outbox, queue, rows, nowMs, { ...constants, status }), explain);
}

/** With a lane or a key, a held row would keep the developer's own rows waiting. */
function unordered({ items }: Enqueue): Enqueue["items"] {
  return items.map((item) => ({ ...item, fields: { ...item.fields, lane: null, dedupKey: null } }));
}

function heldAs({ name }: Entry): Record<string, string> {
  return { message: `'${name}'`, ...HELD };
}

function locate(ledger: TestLedger, database: Database): string | undefined {
  const given = ledger.settings.applicationDatabase;
  return given && dialectOf(given) === database.dialect ? given : urlOf(database);
}

/** Any SQLite driver can tell its file. If the test's server relays the outbox, the kit need not read it. */
function askForUrl(ledger: TestLedger, database: Database): string | undefined | Promise<string | undefined> {
  if (database.dialect !== "sqlite" || ledger.settings.hasRelay) return undefined;
  return andThen(fileOf(database, "main"), (file) => file && `sqlite:${file}`);
}

export function newEntry({ queue, items }: Pick<Enqueue, "queue" | "items">, url: string | undefined): Entry {
  const name = `test-${randomBytes(16).toString("hex")}`;
  return {
    name,
    queue,
    items: formatItems(items),
    database: url ?? null,
    transaction: null,
    table: null,
    ids: [],
  };
}

export async function transactionOf(run: Query): Promise<string | null> {
  return (await run(TRANSACTION, []))[0]?.id ?? null;
}
