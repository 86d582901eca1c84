// The package as bundlers and monorepos load it.

import assert from "node:assert/strict";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import * as ours from "acta-client";
import { build } from "esbuild";
import webpack from "webpack";
import { reservePort } from "../../../tests/support/ports.mjs";
import { application } from "./private.mjs";
import { BINARY, fixture, node, PACKAGE, program, sharedServer, temporaryFolder, test } from "./support.mjs";

const server = await sharedServer();
const ENTRY = join(PACKAGE, "test/programs/bundled.mjs");
const TRACE_ID = "a".repeat(32);
const KEYS = Buffer.alloc(32).toString("base64");
const middleware = [ours.encryption({ keys: KEYS })];

function copyPackage(folder) {
  for (const name of ["dist", "package.json"]) cpSync(join(PACKAGE, name), join(folder, name), { recursive: true });
  return folder;
}

function link(folder, name, target = join(PACKAGE, "node_modules", name)) {
  mkdirSync(join(folder, "node_modules"), { recursive: true });
  symlinkSync(target, join(folder, "node_modules", name), "junction");
}

const esbuild = (format, minify) => async (folder) => {
  const outfile = join(folder, format === "esm" ? "app.mjs" : "app.cjs");
  // OpenTelemetry's own SDK does not load from an ESM bundle.
  const external = format === "esm" ? ["@opentelemetry/*"] : [];
  if (format === "esm") link(folder, "@opentelemetry");
  const options = { bundle: true, platform: "node", format, minify, external };
  assert.deepEqual((await build({ entryPoints: [ENTRY], outfile, ...options })).warnings, []);
  return outfile;
};

const LAYOUTS = {
  "an ESM bundle of esbuild": esbuild("esm", false),
  "a minified ESM bundle of esbuild": esbuild("esm", true),
  "a minified CommonJS bundle of esbuild": esbuild("cjs", true),
  async "a bundle of webpack"(path) {
    const options = { mode: "production", target: "node", optimization: { minimize: false } };
    const stats = await promisify(webpack)({ entry: ENTRY, output: { path }, ...options });
    assert.ok(!stats.hasErrors() && !stats.hasWarnings(), String(stats));
    // Node.js adds the extension.
    return join(path, "main");
  },
  "a linked workspace, from which it cannot resolve OpenTelemetry"(folder) {
    link(join(folder, "app"), "acta-client", copyPackage(join(folder, "client")));
    link(join(folder, "app"), "@opentelemetry");
    cpSync(ENTRY, join(folder, "app/main.mjs"));
    cpSync(join(ENTRY, "../register-tracing.mjs"), join(folder, "app/register-tracing.mjs"));
    symlinkSync(join(folder, "app"), join(folder, "current"), "junction");
    return join(folder, "current/main.mjs");
  },
};

for (const [layout, make] of Object.entries(LAYOUTS)) {
  const full = layout !== "a minified ESM bundle of esbuild";
  test(
    `the client has its threads, tracing, isolation, encryption and test server in ${layout}`,
    { full },
    async (context) => {
      const { client, queue, read } = fixture(server, { middleware });
      const options = { traceparent: `00-${TRACE_ID}-${"b".repeat(16)}-01` };
      const added = [await queue.enqueue(0, options), await client.queue(`${queue.name}-blocking`).enqueue(0, options)];
      const folder = temporaryFolder(context);
      const env = {
        ACTA_URL: server.url,
        ACTA_ORCHESTRATOR: BINARY,
        KEYS,
        QUEUE: queue.name,
        HEALTH: `127.0.0.1:${await reservePort()}`,
      };
      const running = node(context, [await make(folder)], env, folder);
      assert.deepEqual([await running.ended, running.stderr], [[0, null], ""]);
      const [{ failure }, { output }] = await read(added);
      assert.deepEqual(
        [failure.kind, failure.details, output],
        ["business", [running.child.pid, TRACE_ID], ["ok\n", TRACE_ID]],
      );
    },
  );
}

test("a bundle finds the packaged binary beside it, and its copies share one private server", async (context) => {
  const { start, folder, servers } = application(context);
  // It stands for the package, which only ./package builds.
  const packaged = join(folder, "node_modules/acta-orchestrator");
  mkdirSync(packaged, { recursive: true });
  writeFileSync(join(packaged, "index.js"), `exports.binaryPath = () => ${JSON.stringify(BINARY)};`);
  const contents = `
    import { Client } from "acta-client";
    import { Client as Copy } from ${JSON.stringify(join(copyPackage(join(folder, "copy")), "dist/index.mjs"))};
    await Promise.all([new Client(), new Copy()].map((client) => client.queue("plain/work").enqueue()));
    console.log("added");
    process.stdin.resume();`;
  const outfile = join(folder, "app.mjs");
  await build({ stdin: { contents, resolveDir: PACKAGE }, outfile, bundle: true, platform: "node", format: "esm" });
  const running = start([outfile], { ACTA_ORCHESTRATOR: undefined });
  await running.prints("added");
  assert.deepEqual([servers().length, running.stderr], [1, ""]);
});

test("two copies share their classes, encryption and a job's metadata", async (context) => {
  const theirs = createRequire(import.meta.url)(copyPackage(temporaryFolder(context)));
  class Declined extends ours.BusinessError {}
  assert.notEqual(theirs.BusinessError, ours.BusinessError);
  assert.ok(new theirs.QueueFullError("full") instanceof ours.ApiError);
  assert.ok(new Declined("no") instanceof theirs.BusinessError && new Declined("no") instanceof Declined);
  assert.ok(!(new theirs.BusinessError("no") instanceof Declined || new theirs.ActaError() instanceof ours.ApiError));

  const { client, queue } = fixture(server, { middleware });
  const pay = ours.defineJob({ name: "pay", queue: queue.name });
  const added = await client.enqueue(pay, 1, { metadata: { tenant: "north" } });
  const other = new theirs.Client({ url: server.url, logger: { warn() {} }, middleware });
  const worker = other.worker(queue).handle(pay, async () => {
    await queue.enqueue();
    throw new Declined("no");
  });
  await assert.rejects(server.runDue(worker), Declined);
  assert.equal((await client.job(added)).failure.kind, "business");
  await server.assertEnqueued(queue, { metadata: { tenant: "north" }, count: 2 });
});

test("a repeated signal ends a process with workers of two copies", async (context) => {
  const { queue } = fixture(server);
  await queue.enqueueMany([{}, {}]);
  const source = `
    import { createRequire } from "node:module";
    let started = 0;
    const hang = () => new Promise(() => ++started === 2 && setInterval(() => process.kill(process.pid), 100));
    for (const copy of ${JSON.stringify([PACKAGE, copyPackage(temporaryFolder(context))])}) {
      const { Client } = createRequire(copy)(copy);
      void new Client().worker("${queue.name}", { grace: Infinity }).handle(hang).run();
    }`;
  assert.deepEqual(await program(context, source, { ACTA_URL: server.url }).ended, [null, "SIGTERM"]);
});
