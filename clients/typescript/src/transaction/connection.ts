// Recognises the caller's database connection, without depending on any driver.

import { isThenable } from "../items/schema.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { isRecord } from "../model/json.js";
import { checkChoice } from "../model/names.js";
import { causesOf } from "../model/thrown.js";

export type Dialect = "postgres" | "mysql" | "sqlite";

/** Any driver. Placeholders are `$1`, `$2` on PostgreSQL, and `?` elsewhere. */
export interface QueryFunction {
  dialect: Dialect;
  /**
   * Runs one statement in your transaction. On PostgreSQL it must return the rows as objects, or `{ rows }`. On SQLite,
   * returning those of a SELECT spares you the client's option `relay`.
   */
  query(sql: string, parameters: (string | null)[]): unknown;
}

/** A `Client` or `PoolClient` of pg. A `Pool` does not fit, because it has no transaction. */
export interface PgClient {
  query(sql: string, parameters: (string | null)[]): Promise<unknown>;
  escapeIdentifier(name: string): string;
}

/** A transaction or database of Drizzle. */
export interface DrizzleDatabase {
  readonly _: unknown;
  transaction: unknown;
  select: unknown;
}

/**
 * The connection of your open transaction. It is one of these:
 *
 * - A client of pg, as from `await pool.connect()`. A `Pool` is refused, because it has no transaction.
 * - A transaction or database of Drizzle: `db.transaction((tx) => client.enqueue(job, payload, { connection: tx }))`.
 * - A {@link QueryFunction} for any other driver:
 *   `{ dialect: "mysql", query: (sql, values) => tx.query(sql, values) }`.
 */
export type Connection = PgClient | DrizzleDatabase | QueryFunction;

/** @internal */
export interface Database extends QueryFunction {
  /** Whether the transaction may end as soon as the caller's function returns, as with better-sqlite3. */
  maybeSynchronous: boolean;
  /** Set if the object stands for one database for as long as it lives. */
  identity?: object;
  /** The driver's own connection, if there is one. The test kit reads the database's address from it. */
  driver?: unknown;
  /** Set if `query` returns no rows. */
  select?: QueryFunction["query"] | undefined;
  /** Runs `work` in a nested transaction of the driver, if that would not notice the rollback of a plain SAVEPOINT. */
  nest?: Nest | undefined;
}

/** @internal */
export type Nest = <T>(name: string, work: () => Promise<T>) => Promise<T>;

/** The session of a Drizzle transaction. Only the clients of postgres.js and Bun have `savepoint`. */
interface DrizzleSession {
  client?: { savepoint?<T>(name: string, work: (nested: DrizzleSession["client"]) => Promise<T>): Promise<T> };
}

const DRIZZLE_KIND = Symbol.for("drizzle:entityKind");

const POOL: Database = {
  dialect: "postgres",
  maybeSynchronous: false,
  query() {
    throw new ValidationError(
      "connection is a pg.Pool, which has no transaction; pass the client from pool.connect() that ran BEGIN",
    );
  },
};

/**
 * Throws for an unknown object, which may belong to a synchronous transaction.
 * @internal
 */
export function adapt(connection: Connection | undefined): Database {
  const given = Object(connection) as Record<string, unknown>;
  const dialect = drizzleDialect(given);
  if (dialect) return adaptDrizzle(given, dialect);
  if (typeof given.query === "function") {
    const query = (sql: string, parameters: (string | null)[]) => (connection as QueryFunction).query(sql, parameters);
    if ("totalCount" in given && "idleCount" in given) return POOL;
    if (typeof given.escapeIdentifier === "function")
      return { dialect: "postgres", query, maybeSynchronous: false, identity: given, driver: given };
    if ("dialect" in given) {
      refuseUnknown(given, ["dialect", "query"], "connection");
      const named = checkChoice("connection.dialect", given.dialect, ["postgres", "mysql", "sqlite"]);
      return { dialect: named, query, maybeSynchronous: named === "sqlite" };
    }
  }
  throw new ValidationError(
    "connection must be a pg client, a Drizzle transaction or database, or { dialect, query(sql, parameters) }",
  );
}

function drizzleDialect(given: object): Dialect | undefined {
  for (let type: unknown = given.constructor; typeof type === "function"; type = Object.getPrototypeOf(type)) {
    const kind = String((type as unknown as Record<symbol, unknown>)[DRIZZLE_KIND]);
    if (/^Pg\w*Database$/.test(kind)) return "postgres";
    if (/^MySql\w*Database$/.test(kind)) return "mysql";
    if (/SQLite\w*Database$/.test(kind)) return "sqlite";
  }
  return undefined;
}

function adaptDrizzle(given: Record<string, unknown>, dialect: Dialect): Database {
  const database = given as Record<"run" | "all" | "execute", (statement: object) => unknown>;
  const session = (given.session ?? {}) as DrizzleSession;
  return {
    dialect,
    maybeSynchronous: dialect === "sqlite" && given.resultKind !== "async",
    driver: session.client,
    nest: nestOf(session),
    query: (...all) => database[dialect === "sqlite" ? "run" : "execute"](statementOf(...all)),
    select: dialect === "sqlite" ? (...all) => database.all(statementOf(...all)) : undefined,
  };
}

/** All that Drizzle asks of a statement. Its own `sql` tag would have to be loaded from the application's copy. */
function statementOf(sql: string, params: (string | null)[]): object {
  const statement = { getSQL: () => statement, toQuery: () => ({ sql, params }) };
  return statement;
}

/**
 * postgres.js rolls a transaction back if any statement on its handle has failed, so a step needs a nested handle. The
 * step's function has the outer `tx` in its closure, so that `tx` gets the nested handle until the function has ended.
 *
 * On other drivers, Drizzle names savepoints by their depth and keeps one that it has rolled back to. Of two nested
 * steps that fail on one `tx`, the outer would keep its earlier writes. They therefore get a plain SAVEPOINT.
 */
function nestOf(session: DrizzleSession): Nest | undefined {
  const outer = session.client;
  const savepoint = outer?.savepoint?.bind(outer);
  if (!savepoint) return undefined;
  return (name, work) =>
    savepoint(name, (nested) => {
      session.client = nested;
      return work().finally(() => (session.client = outer));
    });
}

/** Goes on at once if it can, because a synchronous transaction ends when its function returns. */
export function andThen<T, U>(value: T | PromiseLike<T>, next: (value: T) => U | Promise<U>): U | Promise<U> {
  return isThenable(value) ? Promise.resolve(value).then(next) : next(value);
}

/** Gives `recover` what `work` throws or rejects with. It returns a promise only if `work` does. */
export function orCatch<T>(work: () => T | Promise<T>, recover: (error: unknown) => T): T | Promise<T> {
  try {
    const result = work();
    return result instanceof Promise ? result.catch(recover) : result;
  } catch (error) {
    return recover(error);
  }
}

/**
 * The first match among an error and its causes, because Drizzle wraps those of the driver.
 * @internal
 */
export function findCause(error: unknown, matches: (error: Record<string, unknown>) => boolean): object | undefined {
  return causesOf(error).filter(isRecord).find(matches);
}

/**
 * PostgreSQL's own SQLSTATE and message, from the error of any driver.
 * @internal
 */
export function refusalOf(error: unknown): { state: string; message: string } | undefined {
  const found = findCause(error, ({ code }) => typeof code === "string") as DriverError | undefined;
  if (!found) return undefined;
  // Prisma's own code says only that a raw query has failed. Its versions differ in where they put the rest.
  const adapted = found.meta?.driverAdapterError?.cause;
  if (adapted?.originalCode) return { state: adapted.originalCode, message: adapted.originalMessage };
  const { code, message } = found.meta?.code ? found.meta : found;
  return { state: String(code), message: String(message) };
}

interface DriverError {
  code?: string;
  message?: string;
  meta?: DriverError & { driverAdapterError?: { cause?: { originalCode?: string; originalMessage: string } } };
}
