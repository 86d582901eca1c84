// A URL that an application shares with pg is as strict for the private server as it is for pg.

import assert from "node:assert/strict";
import { after } from "node:test";
import { ownPostgres } from "./databases.mjs";
import { BINARY, program, test } from "./support.mjs";

const postgres = await ownPostgres({ after }, { hasTls: true });
const BY_NAME = postgres.url.replace("127.0.0.1", "localhost");
const ROOT = `sslrootcert=${postgres.authority}`;

// It asks the database how each has connected. The client repeats a failed request, and logs the first failure.
const SOURCE = `
  import pg from "pg";
  import { Client } from "acta-client";
  const observer = new pg.Client({ connectionString: "${postgres.url}?sslmode=disable&application_name=observer" });
  await observer.connect();
  const transportOf = async (name) => {
    const sql = "SELECT ssl FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE application_name = $1";
    return (await observer.query(sql, [name])).rows[0].ssl ? "encrypted" : "plain";
  };
  const refused = ({ message }) => (/certificate/.test(message) ? "refused" : message);

  const name = "pg" + process.pid;
  const driver = new pg.Client({ connectionString: process.env.ACTA_URL, application_name: name });
  const ofPg = await driver.connect().then(() => transportOf(name), refused);
  process.env.PGAPPNAME = "acta" + process.pid;
  const ofActa = await new Promise((resolve, reject) => {
    const logger = { warn: (message) => /certificate/.test(message) && reject({ message }) };
    new Client({ logger }).schedules().then(resolve, reject);
  }).then(() => transportOf(process.env.PGAPPNAME), refused);
  console.log(JSON.stringify([ofPg, ofActa]));
  process.exit();`;

async function compare(context, url, variables, expected) {
  const running = program(context, SOURCE, { ACTA_URL: url, ACTA_ORCHESTRATOR: BINARY, ...variables });
  await running.ended;
  assert.deepEqual(JSON.parse(running.stdout || "null"), [expected, expected], running.stderr);
}

for (const [expected, url, query, PGSSLMODE, full = true] of [
  ["refused", BY_NAME, "sslmode=require", undefined, false],
  ["refused", BY_NAME, "ssl=true", undefined, false],
  ["refused", BY_NAME, "ssl=1"],
  ["refused", BY_NAME, "sslmode=prefer"],
  ["refused", BY_NAME, "sslmode=allow"],
  ["refused", BY_NAME, "ssl=0&sslmode=disable&sslmode=require"],
  ["refused", BY_NAME, "ssl=true&uselibpqcompat=true"],
  ["refused", BY_NAME, "sslmode=no-verify&uselibpqcompat=true"],
  ["refused", BY_NAME, "sslmode=require&uselibpqcompat=false"],
  ["refused", BY_NAME, "sslmode=require", "disable"],
  ["refused", BY_NAME, "", "require", false],
  ["refused", BY_NAME, "uselibpqcompat=true", "prefer"],
  ["refused", postgres.url, ROOT],
  ["refused", postgres.url, `sslmode=verify-ca&${ROOT}`],
  ["encrypted", BY_NAME, `sslmode=require&${ROOT}`, undefined, false],
  ["encrypted", BY_NAME, ROOT],
  ["encrypted", BY_NAME, "sslmode=no-verify", undefined, false],
  ["encrypted", BY_NAME, "ssl=no-verify"],
  ["encrypted", BY_NAME, "", "no-verify"],
  ["encrypted", BY_NAME, "uselibpqcompat=true&sslmode=require"],
  ["encrypted", BY_NAME, "uselibpqcompat=true&sslmode=prefer"],
  ["encrypted", postgres.url, `sslmode=no-verify&${ROOT}`],
  ["encrypted", postgres.url, `uselibpqcompat=true&sslmode=require&${ROOT}`],
  ["encrypted", postgres.url, `uselibpqcompat=true&sslmode=verify-ca&${ROOT}`],
  ["plain", BY_NAME, "ssl=0", "require"],
  ["plain", BY_NAME, "ssl=true&sslmode=disable"],
  ["plain", BY_NAME, "", "disable"],
]) {
  const place = `${new URL(url).hostname}?${query.replace(postgres.authority, "FILE")}`;
  test(`${place}${PGSSLMODE ? ` with PGSSLMODE=${PGSSLMODE}` : ""} is ${expected}`, { full }, (context) =>
    compare(context, query ? `${url}?${query}` : url, { PGSSLMODE }, expected),
  );
}

test("the authorities of Node.js are trusted", (context) =>
  compare(context, `${BY_NAME}?sslmode=require`, { NODE_EXTRA_CA_CERTS: postgres.authority }, "encrypted"));
