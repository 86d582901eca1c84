// The kit's own connections to an application's database, which see only what has committed.

import type BetterSqlite from "better-sqlite3";
import type mysql from "mysql2/promise";
import type pg from "pg";
import { load } from "../runtime/packages.js";
import type { Database, Dialect } from "../transaction/connection.js";

type Row = Record<string, unknown>;

export type Sqlite = BetterSqlite.Database;

/** What pg and mysql2 keep of a connection's options. */
interface Settings {
  connectionString?: string;
  host?: string;
  port?: number;
  socketPath?: string;
  user?: string;
  password?: unknown;
  database?: string;
  ssl?: boolean | { rejectUnauthorized?: boolean };
}

// The lock may belong to the very thread that is waiting.
const SQLITE_BUSY_MS = 1000;

export function dialectOf(url: string): Dialect {
  if (url.startsWith("sqlite:")) return "sqlite";
  return /^(mysql|mariadb):/.test(url) ? "mysql" : "postgres";
}

/** Runs one statement, and returns its first column. A connection that stayed open would block `DROP DATABASE`. */
export async function query(url: string, sql: string): Promise<unknown[]> {
  const rows = await { postgres: onPostgres, mysql: onMysql, sqlite: onSqlite }[dialectOf(url)](url, sql);
  return rows.map((row) => Object.values(row)[0]);
}

async function onPostgres(url: string, sql: string): Promise<Row[]> {
  const client = new (load("pg") as typeof pg).Client(url);
  // The query rejects as well.
  client.on("error", () => undefined);
  await client.connect();
  return (await client.query<Row>(sql).finally(() => client.end())).rows;
}

async function onMysql(url: string, sql: string): Promise<Row[]> {
  const [uri] = url.split("?");
  const socketPath = new URL(url).searchParams.get("socket") || undefined;
  const connection = await (load("mysql2/promise") as typeof mysql).createConnection({ uri, socketPath });
  const [rows] = await connection.query(sql).finally(() => connection.end());
  return Array.isArray(rows) ? (rows as Row[]) : [];
}

function onSqlite(url: string, sql: string): Row[] {
  const Opened = load("better-sqlite3") as typeof BetterSqlite;
  const database = new Opened(url.slice("sqlite:".length), { fileMustExist: true, timeout: SQLITE_BUSY_MS });
  try {
    const statement = database.prepare<[], Row>(sql);
    if (statement.reader) return statement.all();
    statement.run();
    return [];
  } finally {
    database.close();
  }
}

export function asSqlite({ dialect, driver }: Database): Sqlite | undefined {
  return dialect === "sqlite" && "memory" in Object(driver) ? (driver as Sqlite) : undefined;
}

/** The URL of the database, if the connection belongs to pg, mysql2 or better-sqlite3. */
export function urlOf(database: Database): string | undefined {
  const driver = Object(database.driver) as Record<string, unknown>;
  switch (database.dialect) {
    case "postgres":
      if ("totalCount" in driver) return postgresUrl(driver.options as Settings);
      return "escapeIdentifier" in driver ? postgresUrl(driver) : undefined;
    case "mysql": {
      const { config } = (driver.pool ?? driver) as { config?: Settings & { connectionConfig?: Settings } };
      return config?.user || config?.connectionConfig ? mysqlUrl(config.connectionConfig ?? config) : undefined;
    }
    case "sqlite": {
      const list = asSqlite(database)?.prepare("SELECT file FROM pragma_database_list WHERE name = 'main'");
      const file = (list?.all()[0] as { file?: string } | undefined)?.file;
      return file ? `sqlite:${file}` : undefined;
    }
  }
}

function postgresUrl({ connectionString, host, port, user, password, database = "", ssl }: Settings): string {
  if (connectionString) return connectionString;
  const isVerified = typeof ssl !== "object" || ssl.rejectUnauthorized !== false;
  const sslmode = ssl ? (isVerified ? "verify-full" : "no-verify") : undefined;
  const parameters = Object.entries({ host, port: port?.toString(), user, password, sslmode }).flatMap(
    ([name, value]) => (typeof value === "string" ? [`${name}=${encodeURIComponent(value)}`] : []),
  );
  return `postgresql:///${encodeURIComponent(database)}?${parameters.join("&")}`;
}

function mysqlUrl({ host, port, socketPath = "", user = "", password, database = "" }: Settings): string {
  const credentials = [user, typeof password === "string" ? password : ""].map(encodeURIComponent).join(":");
  const socket = encodeURIComponent(socketPath);
  return `mysql://${credentials}@${host}:${port}/${encodeURIComponent(database)}?socket=${socket}`;
}
