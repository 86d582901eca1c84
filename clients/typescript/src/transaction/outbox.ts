// Inserts jobs into an outbox table, with one statement and in order.

import type { Staged } from "../items/enqueued.js";
import { type CheckedItem, formatFields } from "../items/items.js";
import { ActaError, ValidationError } from "../model/errors.js";
import { andThen, type Database, type Dialect, findCause, orCatch } from "./connection.js";

type Row = (string | null)[];

export const USUAL_TABLE = "acta_outbox";
const TABLE = /^(?:[a-z_][a-z\d_]{0,47}\.)?[a-z_][a-z\d_]{0,47}$/;
const COLUMNS = ["namespace", "name", "payload", "lane", "dedup_key", "options"];
// The size of MySQL's `text`. Outside strict mode, it cuts a longer value without an error.
const MAX_MYSQL_OPTIONS_BYTES = 65_535;
const MYSQL_NO_SUCH_TABLE = 1146;

export function checkTable(table: unknown): string {
  if (typeof table === "string" && TABLE.test(table)) return table;
  throw new ValidationError(
    "outbox must be TABLE or SCHEMA.TABLE, each 1 to 48 lower-case letters, digits and underscores",
  );
}

export function quoteTable(dialect: Dialect, table = USUAL_TABLE): string {
  const quote = dialect === "mysql" ? "`" : '"';
  return quote + table.replace(".", `${quote}.${quote}`) + quote;
}

export function missingOutbox(dialect: Dialect, table: string | undefined, cause?: unknown): ActaError {
  const command = `orchestrator outbox ddl --for ${dialect}${table ? ` --table ${table}` : ""}`;
  const create = `create the table with the SQL that \`${command}\` prints, and run a relay`;
  const message =
    dialect === "postgres" && !table
      ? `this database has neither an Acta ledger nor the table ${USUAL_TABLE}; run \`orchestrator migrate\` on it, or ${create}`
      : `this database has no outbox table ${table ?? USUAL_TABLE}; ${create}`;
  return new ActaError(message, cause === undefined ? {} : { cause });
}

/** Returns a promise only if the driver does. `constants` has further columns, with the SQL of their value in every row. */
export function stage(
  database: Database,
  table: string | undefined,
  queue: string,
  items: CheckedItem[],
  nowMs: number,
  constants: Record<string, string> = {},
): Staged[] | Promise<Staged[]> {
  const { dialect } = database;
  const rows = items.map((item) => toRow(dialect, queue, item, nowMs));
  const staged = () => items.map(() => ({ id: undefined }));
  const explain = (error: unknown): never => {
    throw findCause(error, isMissingTable) ? missingOutbox(dialect, table, error) : error;
  };
  const [source, parameters] = select(dialect, rows, Object.values(constants));
  const columns = [...COLUMNS, ...Object.keys(constants)].join(", ");
  const insert = `INSERT INTO ${quoteTable(dialect, table)} (${columns}) ${source}`;
  return orCatch(() => andThen(database.query(insert, parameters), staged), explain);
}

function isMissingTable({ errno, message }: Record<string, unknown>): boolean {
  return errno === MYSQL_NO_SUCH_TABLE || /no such table/.test(String(message));
}

function toRow(dialect: Dialect, queue: string, item: CheckedItem, nowMs: number): Row {
  const { name, lane, dedupKey, ref, ...rest } = formatFields(item.fields, nowMs);
  if (ref)
    throw new ValidationError(
      "ref cannot be used in an outbox, whose rows arrive separately; after takes only ids there",
    );
  const options = JSON.stringify(rest);
  if (dialect === "mysql" && Buffer.byteLength(options) > MAX_MYSQL_OPTIONS_BYTES) {
    throw new ValidationError(
      `a job's options have more than the ${MAX_MYSQL_OPTIONS_BYTES} bytes that MySQL allows; shorten after`,
    );
  }
  return [queue, name ?? null, item.payload, lane ?? null, dedupKey ?? null, options === "{}" ? null : options];
}

/** PostgreSQL and SQLite limit the number of parameters, so they get all rows as one. */
function select(dialect: Dialect, rows: Row[], constants: string[]): [string, Row] {
  const cells = (cell: (index: number) => string) =>
    [...COLUMNS.map((_, index) => cell(index)), ...constants].join(", ");
  switch (dialect) {
    case "postgres": {
      const values = cells((index) => `item ->> ${index}`);
      const source = "json_array_elements($1::text::json) WITH ORDINALITY AS items (item, nth)";
      return [`SELECT ${values} FROM ${source} ORDER BY nth`, [JSON.stringify(rows)]];
    }
    case "sqlite": {
      const values = cells((index) => `json_extract(value, '$[${index}]')`);
      return [`SELECT ${values} FROM json_each(?) ORDER BY key`, [JSON.stringify(rows)]];
    }
    case "mysql": {
      const values = `(${cells(() => "?")})`;
      return [`VALUES ${rows.map(() => values).join(", ")}`, rows.flat()];
    }
  }
}
