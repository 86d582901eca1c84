// Disposable databases on the servers that the repository's test script starts.

import { after } from "node:test";
import mysql from "mysql2/promise";
import pg from "pg";
import { BINARY, execute, unique } from "./support.mjs";

const { ACTA_TEST_POSTGRES, ACTA_TEST_MYSQL } = process.env;

export const NEEDS_POSTGRES = { skip: !ACTA_TEST_POSTGRES && "ACTA_TEST_POSTGRES is not set" };
export const NEEDS_MYSQL = { skip: !ACTA_TEST_MYSQL && "ACTA_TEST_MYSQL is not set" };

export async function ddl(dialect, ...args) {
  return (await execute(BINARY, ["outbox", "ddl", "--for", dialect, ...args])).stdout;
}

export async function connect(context, url) {
  // Dropping the database ends its connections.
  const client = new pg.Client(url).on("error", () => undefined);
  await client.connect();
  context.after(() => client.end());
  return client;
}

/** Returns the URL of a new database, which is dropped after the test, or without a context after the file. */
export async function postgresDatabase(context = { after }) {
  const name = unique("ts");
  const administer = async (sql) => {
    const client = new pg.Client(ACTA_TEST_POSTGRES);
    await client.connect();
    await client.query(sql).finally(() => client.end());
  };
  await administer(`CREATE DATABASE ${name}`);
  context.after(() => administer(`DROP DATABASE ${name} WITH (FORCE)`));
  return new URL(name, ACTA_TEST_POSTGRES).href;
}

/** Installs a ledger, and returns the arguments that select it. */
export async function migrate(url) {
  const args = ["--provider", "postgres", "--database-url", url];
  await execute(BINARY, [...args, "migrate"]);
  return args;
}

export async function mysqlDatabase(context) {
  const name = unique("ts");
  const connection = await mysql.createConnection({ uri: ACTA_TEST_MYSQL, multipleStatements: true });
  await connection.query(`CREATE DATABASE ${name}; USE ${name}`);
  context.after(() => connection.query(`DROP DATABASE ${name}`).finally(() => connection.end()));
  return { connection, url: new URL(name, ACTA_TEST_MYSQL).href };
}
