// Records a step in a PostgreSQL transaction, through the ledger's SQL functions.

import { randomBytes } from "node:crypto";
import { ActaError, ApiError, CancelledError, LeaseLostError, ValidationError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { type Database, refusalOf } from "./connection.js";
import { OLD_LEDGER, queryOn } from "./postgres.js";

/** A step of one claim. */
export interface ClaimedStep {
  queue: string;
  id: string;
  robot: string;
  fence: number;
  name: string;
}

/**
 * One step's record in a transaction. Like a request for a plain step, `begin` and `save` throw `ApiError` if the
 * ledger refuses the step, `LeaseLostError` if the claim is lost, and `CancelledError` if a cancel is requested.
 */
export interface StepRecord {
  /** The same for all objects that stand for one connection. */
  session(): Promise<unknown>;
  /** Whether the step is saved, or will be when this transaction commits. */
  exists(): Promise<boolean>;
  /** Returns a name for the open transaction. */
  mark(): Promise<string>;
  /** Whether the transaction of that name has been rolled back. */
  hasAborted(mark: string): Promise<boolean>;
  /** Returns the value as JSON, if the step is saved already. */
  begin(): Promise<string | undefined>;
  /** Returns a text by which the ledger can tell whether the step is rolled back, except in the test kit. */
  save(json: string): Promise<string | undefined>;
  /** Saves a note that commits with the step. */
  saveNote(name: string): Promise<void>;
}

// A query function is often a new object for each step, so only the database can tell which connection it uses.
const SESSION = `
  SELECT concat(pg_backend_pid(), ' ', extract(epoch FROM pg_postmaster_start_time())) AS session`;
// As for an enqueue, parameters and columns are text, so that no driver converts them.
const STEP = "$1::text, $2::text, $3::text::bigint, $4::text";
const BEGIN = `SELECT saved::text AS saved, value::text AS value FROM acta.begin_step(${STEP})`;
const EXISTS = `SELECT acta._has_step(${STEP})::text AS saved`;
const SAVE = `
  SELECT acta._step_transaction($2::text, $4::text) AS transaction FROM acta.save_step(${STEP}, $5::text::json)`;
const TRANSACTION = "SELECT pg_current_xact_id()::text AS id";
const STATUS = "SELECT pg_xact_status($1::text::xid8) AS status";

const SAME_DATABASE = "connect to the ledger's database, or use a step without a connection";
const NO_TRANSACTION =
  "its connection has no open transaction; pass the `tx` of db.transaction((tx) => …), or a client that has run BEGIN";
const ENDED = "its transaction has ended; await the step before you commit or roll back";

/** By SQLSTATE, or by the code of postgres.js. */
const EXPLANATIONS: Partial<Record<string, string>> = {
  ACTA2: `the ledger in its connection's database does not have this job; ${SAME_DATABASE}`,
  ACTA4: ENDED,
  ACTA5: "the ledger is read-only",
  "25P01": NO_TRANSACTION,
  "3B001": ENDED,
  UNSAFE_TRANSACTION: ENDED,
  "3F000": `its connection's database has no Acta ledger; ${SAME_DATABASE}`,
  "42501": "this role may not use the ledger in its database; have its owner run SELECT acta.grant_to('ROLE')",
  "42883": OLD_LEDGER,
};

/** The connection works, but the step's transaction or savepoint is not there. */
export class NoTransactionError extends ActaError {}

const WITHOUT_TRANSACTION = ["ACTA4", "25P01", "3B001", "UNSAFE_TRANSACTION"];

export function recordInLedger(database: Database, step: ClaimedStep): StepRecord {
  if (database.dialect !== "postgres") {
    throw new ValidationError(
      `a step with a connection needs the PostgreSQL database that holds the ledger, but this is ${database.dialect}; ` +
        "use a step without a connection, and commit inside its function",
    );
  }
  const call = (sql: string, name: string, ...more: string[]) =>
    queryOn(database)(sql, [step.queue, step.id, String(step.fence), name, ...more]).catch((error: unknown) => {
      throw explain(step.name, error);
    });
  return {
    ...marksOn(database),
    exists: async () => (await call(EXISTS, step.name))[0]?.saved === "true",
    async begin() {
      const [row] = await call(BEGIN, step.name);
      return row?.saved === "true" ? (row.value ?? "null") : undefined;
    },
    save: async (json) => (await call(SAVE, step.name, json))[0]?.transaction,
    async saveNote(name) {
      if ((await call(BEGIN, name))[0]?.saved !== "true") await call(SAVE, name, "true");
    },
  };
}

export function marksOn(database: Database): Pick<StepRecord, "session" | "mark" | "hasAborted"> {
  const query = queryOn(database);
  return {
    session: async () => (await query(SESSION, []))[0]?.session,
    mark: async () => String((await query(TRANSACTION, []))[0]?.id),
    hasAborted: async (mark) => (await query(STATUS, [mark]))[0]?.status === "aborted",
  };
}

/** The name is unique, because a connection that has gone back to its pool too early may be in another's transaction. */
export function newSavepoint(): string {
  return `acta_${randomBytes(8).toString("hex")}`;
}

/** The error of one of a step's own statements, as this package's if it has a known cause. */
export function explain(name: string, thrown: unknown): unknown {
  // Drizzle's own message has only the statement and its parameters, among which is the step's value.
  const { params, cause } = Object(thrown) as { params?: unknown; cause?: unknown };
  const error = params && cause ? cause : thrown;
  const { state = "", message = messageOf(error) } = refusalOf(error) ?? {};
  if (state === "ACTA1") return new ApiError(message, 400, "invalid");
  if (state === "ACTA3") return new LeaseLostError(message);
  if (state === "ACTA9") return new CancelledError(message);
  return EXPLANATIONS[state] || error !== thrown ? refusal(name, state, error) : error;
}

/** The error that stands for a SQLSTATE. */
export function refusal(name: string, state: string, cause?: unknown): ActaError {
  const message = `the step ${JSON.stringify(name)} cannot join your transaction: ${EXPLANATIONS[state] ?? messageOf(cause)}`;
  const Refusal = WITHOUT_TRANSACTION.includes(state) ? NoTransactionError : ActaError;
  return new Refusal(message, cause === undefined ? {} : { cause });
}
