import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import * as imported from "acta-client";
import { startServer } from "acta-client/testing";
import { VERSION } from "../dist/version.js";
import { generate, TARGET } from "../scripts/wire-types.mjs";
import { connect, migrate, postgresDatabase } from "./databases.mjs";
import { BINARY, docComments, node, PACKAGE, program, sharedServer, start, test } from "./support.mjs";

const require = createRequire(import.meta.url);
const read = (path) => readFileSync(join(PACKAGE, path), "utf8");
const server = await sharedServer();

test("the wire types are those that the server describes", async () => {
  assert.ok(readFileSync(TARGET, "utf8") === (await generate(server.url)), "the types are stale; run `npm run types`");
});

test("import and require give the same classes", () => {
  for (const [name, value] of Object.entries(require("acta-client"))) assert.equal(imported[name], value, name);
});

test("the manifest has the version that workers report, no dependencies, and a lock file without hosts", () => {
  const { version, dependencies } = JSON.parse(read("package.json"));
  assert.deepEqual([version, dependencies], [VERSION, undefined]);
  assert.doesNotMatch(read("package-lock.json"), /"resolved"/);
});

test("a test server removes its ledger, and explains a failed start", async () => {
  const own = await start();
  await own.client.queue("mail").enqueue();
  await own.stop();
  assert.equal(existsSync(own.root), false);
  await assert.rejects(startServer({ binary: join(server.root, "absent") }), /set ACTA_ORCHESTRATOR/);
  await assert.rejects(start({ args: ["--bogus"] }), /did not start.*--bogus/);
});

test("a database test fails without its server, and names the variable", async (context) => {
  for (const [variable, open] of [
    ["ACTA_TEST_POSTGRES", "postgresDatabase"],
    ["ACTA_TEST_MYSQL", "mysqlDatabase"],
  ]) {
    const run = program(context, `await (await import("./test/databases.mjs")).${open}()`, { [variable]: undefined });
    assert.deepEqual(await run.ended, [1, null]);
    assert.match(run.stderr, new RegExp(`${variable} is not set`));
  }
});

test("the examples compile, and print what they say", { full: true }, async (context) => {
  const manual = [
    read("../../docs/reference/typescript.md"),
    docComments("hooks/middleware.ts"),
    read("test/examples.md"),
  ].join("\n");
  const examples = [...manual.matchAll(/```ts\n(?:\/\/ ([\w.]+)\.ts\n)?([^]*?)```\n(?:\n```text\n([^]*?)```)?/g)];
  const folder = join(PACKAGE, "build/manual");
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  // Inside the package, so that its dependencies are found. The link stands for an installation.
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(PACKAGE, join(folder, "node_modules/acta-client"), "junction");
  context.after(() => rmSync(folder, { recursive: true }));
  const compilerOptions = {
    strict: true,
    module: "nodenext",
    target: "es2026",
    skipLibCheck: true,
    types: ["node"],
    rewriteRelativeImportExtensions: true,
  };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  for (const [index, [, name, source]] of examples.entries())
    writeFileSync(join(folder, `${name ?? index}.ts`), source);
  for (const name of ["trial.ts", "trial.test.ts"])
    writeFileSync(join(folder, name), read(`../../examples/typescript/src/${name}`));
  const compiler = node(context, [join(PACKAGE, "node_modules/@typescript/native/bin/tsc")], {}, folder);
  assert.deepEqual(await compiler.ended, [0, null], compiler.stdout);

  const url = await postgresDatabase(context);
  const own = await start({ args: await migrate(url) });
  context.after(own.stop);
  await (await connect(context, url)).query("CREATE TABLE orders (id integer PRIMARY KEY)");
  assert.ok(examples.length > 0);
  const tests = node(context, ["trial.test.js"], { ACTA_ORCHESTRATOR: BINARY }, folder);
  assert.deepEqual(await tests.ended, [0, null], tests.stdout);
  for (const [index, [, name, , expected = ""]] of examples.entries()) {
    if (name) continue;
    const example = node(
      context,
      [`${index}.js`],
      { ACTA_URL: own.url, DATABASE_URL: url, ACTA_ORCHESTRATOR: BINARY },
      folder,
    );
    assert.deepEqual([await example.ended, example.stdout], [[0, null], expected], example.stderr);
  }
});
