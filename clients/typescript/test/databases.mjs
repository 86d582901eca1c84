// Disposable databases on the servers that the repository's test script starts.

import assert from "node:assert/strict";
import { after } from "node:test";
import mysql from "mysql2/promise";
import pg from "pg";
import { BINARY, execute, unique } from "./support.mjs";

/** A missing server fails the test, because a skip would go unnoticed. */
function serverUrl(variable) {
  assert.ok(process.env[variable], `${variable} is not set; set it to a database server's URL, or run ./test clients`);
  return process.env[variable];
}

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
  const [name, server] = [unique("ts"), serverUrl("ACTA_TEST_POSTGRES")];
  const administer = async (sql) => {
    const client = new pg.Client(server);
    await client.connect();
    await client.query(sql).finally(() => client.end());
  };
  await administer(`CREATE DATABASE ${name}`);
  context.after(() => administer(`DROP DATABASE ${name} WITH (FORCE)`));
  return new URL(name, server).href;
}

/** Installs a ledger, and returns the arguments that select it. */
export async function migrate(url) {
  const args = ["--provider", "postgres", "--database-url", url];
  await execute(BINARY, [...args, "migrate"]);
  return args;
}

export async function mysqlDatabase(context) {
  const [name, server] = [unique("ts"), serverUrl("ACTA_TEST_MYSQL")];
  const connection = await mysql.createConnection({ uri: server, multipleStatements: true });
  await connection.query(`CREATE DATABASE ${name}; USE ${name}`);
  context.after(() => connection.query(`DROP DATABASE ${name}`).finally(() => connection.end()));
  return { connection, url: new URL(name, server).href };
}
