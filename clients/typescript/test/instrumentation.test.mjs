// The client under the real SDKs, which patch the libraries that it uses. Each gets a process of its own.

import assert from "node:assert/strict";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { transform } from "esbuild";
import { ddl, migrate, mysqlDatabase, postgresDatabase } from "./databases.mjs";
import { docComments, fixture, node, PACKAGE, sharedServer, temporaryFolder, test, unique } from "./support.mjs";

const POSTGRES = await postgresDatabase();
const server = await sharedServer({ args: await migrate(POSTGRES) });

async function run(context, name, more) {
  const { connection, url } = await mysqlDatabase(context);
  await connection.query(await ddl("mysql"));
  const env = { ACTA_URL: server.url, QUEUE: `plain/${unique()}`, POSTGRES, MYSQL: url, ...more };
  const running = node(context, [`test/programs/${name}.mjs`], env);
  assert.deepEqual(await running.ended, [0, null], running.stderr);
  assert.equal((await connection.query("SELECT 1 FROM acta_outbox"))[0].length, 1);
  return JSON.parse(running.stdout);
}

async function writeRecipe(context) {
  const [, source] = /\/\/ sentry\.ts\n([^]*?)```/.exec(docComments("hooks/middleware.ts"));
  const folder = temporaryFolder(context);
  symlinkSync(join(PACKAGE, "node_modules"), join(folder, "node_modules"), "junction");
  writeFileSync(join(folder, "recipe.mjs"), (await transform(source, { loader: "ts" })).code);
  return pathToFileURL(join(folder, "recipe.mjs")).href;
}

test(
  "under OpenTelemetry, jobs continue the request's trace, and polls begin none",
  { full: true },
  async (context) => {
    const spans = await run(context, "opentelemetry");
    const { trace } = spans.find(({ name }) => name === "request");
    for (const library of ["http", "pg", "mysql2"])
      assert.ok(
        spans.some(({ scope }) => scope.endsWith(library)),
        library,
      );
    const outside = spans.filter((span) => span.trace !== trace);
    assert.deepEqual(
      outside.map(({ name, links }) => [name, links]),
      [["process row", [trace, trace]]],
    );
    const ours = spans.filter(({ scope }) => scope === "acta-client");
    assert.deepEqual(
      ours
        .filter(({ hasFailed }) => hasFailed)
        .map(({ name }) => name)
        .sort(),
      ["process fail", "process row"],
    );
    assert.equal(ours.length, 5);
  },
);

for (const withOpenTelemetry of [false, true]) {
  test(
    `the guide's Sentry recipe reports failures but no waits, ${withOpenTelemetry ? "with" : "without"} OpenTelemetry`,
    { full: true },
    async (context) => {
      const env = { RECIPE: await writeRecipe(context), WITH_OPENTELEMETRY: String(withOpenTelemetry) };
      const { errors, spans } = await run(context, "sentry", env);
      assert.deepEqual(errors.sort(), [
        ["in a batch", { job: "row" }],
        ["single", { job: "fail", tenant: "north" }],
      ]);
      const origins = spans.map(({ attributes }) => attributes["sentry.origin"].value).join();
      for (const library of [/http/, /postgres/, /mysql/]) assert.match(origins, library);
      assert.doesNotMatch(JSON.stringify(spans), /\/(claim|heartbeat|settle)\b/);
      const traceOf = (name) => spans.find((span) => span.name === name).trace_id;
      if (withOpenTelemetry) assert.equal(traceOf("process copy"), traceOf("request"));
    },
  );
}

test("with isolation, Sentry gets final failures, and an uncaught error still ends the child", async (context) => {
  const { queue, read } = fixture(server);
  const added = await queue.enqueueMany(["row", "row", "fail", "crash"].map((name) => ({ name, maxAttempts: 1 })));
  const env = { ACTA_URL: server.url, QUEUE: queue.name, RECIPE: await writeRecipe(context) };
  const running = node(context, ["test/programs/sentry-isolated.mjs"], env);
  assert.deepEqual(await running.ended, [0, null], running.stderr);
  assert.equal(running.stdout, "in a batch\nsingle\nuncaught\n");
  assert.equal((await read(added)).at(-1).failure.code, "exit-code-1");
});
