// Disposable databases on the servers that the repository's test script starts.

import assert from "node:assert/strict";
import { chownSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import mysql from "mysql2/promise";
import pg from "pg";
import { reservePort } from "../../../tests/support/ports.mjs";
import { BINARY, execute, unique } from "./support.mjs";

const NOBODY = 65_534;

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

/** A PostgreSQL server for one test, which may restart it. With `hasTls`, its certificate covers only `localhost`. */
export async function ownPostgres(context, { hasTls = false } = {}) {
  const [folder, port] = [mkdtempSync(join(tmpdir(), "acta-postgres-")), await reservePort()];
  // PostgreSQL refuses to run as root.
  const uid = process.getuid() === 0 ? NOBODY : process.getuid();
  chownSync(folder, uid, -1);
  const run = (name, ...args) => execute(name, ["-D", "data", ...args], { cwd: folder, uid });
  const settings = `-p ${port} -k ${folder} -c listen_addresses=127.0.0.1 -c fsync=off -c ssl=${hasTls}`;
  const control = (action, mode) => run("pg_ctl", "-l", "log", "-o", settings, "-m", mode, "-w", action);
  await run("initdb", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync");
  const authority = hasTls ? await certify({ cwd: join(folder, "data"), uid }) : undefined;
  context.after(() => control("stop", "immediate").finally(() => rmSync(folder, { recursive: true })));
  await control("start", "fast");
  return {
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    authority,
    restart: () => control("restart", "fast"),
  };
}

/** Writes a server's certificate and key under their default names, and returns the path of their issuer's certificate. */
async function certify(options) {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  const create = (name, more) =>
    execute("openssl", `${request} -out ${name}.crt -keyout ${name}.key -subj /CN=${name}${more}`.split(" "), options);
  await create("ca", "");
  await create(
    "server",
    " -CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE",
  );
  return join(options.cwd, "ca.crt");
}
