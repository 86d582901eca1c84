// Installs the packed client as a user would. It needs the npm registry, so it is not part of `npm test`.

import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after } from "node:test";
import { migrate, postgresDatabase } from "./databases.mjs";
import { BINARY, eventually, execute, node, PACKAGE, start, test } from "./support.mjs";

const folder = mkdtempSync(join(tmpdir(), "acta-install-"));
after(() => rmSync(folder, { recursive: true }));
const packed = join(folder, "clients/typescript");
const example = join(folder, "examples/typescript");

async function run(cwd, command, ...args) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ACTA_ORCHESTRATOR: BINARY };
  const { stdout } = await execute(command, args, { cwd, env }).catch((error) =>
    assert.fail(error.message + error.stdout),
  );
  return stdout;
}

mkdirSync(packed, { recursive: true });
await run(PACKAGE, "npm", "pack", "--pack-destination", packed);
const tarball = join(packed, readdirSync(packed)[0]);
const filter = (path) => basename(path) !== "node_modules";
cpSync(join(PACKAGE, "../../examples/typescript"), example, { recursive: true, filter });
await run(example, "npm", "install", "--no-audit", "--no-fund");

test("the types resolve in every module system", async () => {
  await run(PACKAGE, "npm", "exec", "--no", "--", "attw", tarball);
});

test("an ESM and a CommonJS program compile and run, and share the package's classes", async () => {
  const consumer = join(example, "consumer");
  mkdirSync(consumer);
  const body = `
    import { type Client, defineJob, JobFailedError } from "acta-client";
    import { startServer } from "acta-client/testing";
    export const double = defineJob<number, number>({ name: "double", queue: "plain/maths" });
    export async function main(other: typeof double, error: new (message: string) => Error) {
      const server = await startServer();
      const client: Client = server.client;
      const [good, bad] = await client.enqueueMany(other, [{ payload: 21 }, { payload: -1 }]);
      const worker = client.worker(double.queue).handle(double, ({ payload }) => {
        if (payload < 0) throw new error("negative");
        return payload * 2;
      });
      await worker.run({ untilIdle: true });
      const doubled: number = await client.result(good);
      console.log(doubled, await client.result(bad).catch((thrown) => thrown instanceof JobFailedError));
    }
    // @ts-expect-error: the types are not \`any\`
    export const wrong = (client: Client) => client.enqueue(double, "21");`;
  writeFileSync(join(consumer, "required.cts"), `${body}\nexport { BusinessError } from "acta-client";`);
  const imported = `
    import * as required from "./required.cjs";
    import { BusinessError } from "acta-client";
    await main(required.double, required.BusinessError);
    await required.main(double, BusinessError);`;
  writeFileSync(join(consumer, "imported.mts"), body + imported);
  // Without skipLibCheck, so that the package's own declarations are checked too.
  const options = "--ignoreConfig --strict --module nodenext --target es2026 --types node".split(" ");
  await run(example, "npm", "exec", "--no", "--", "tsc", ...options, "consumer/imported.mts");
  assert.equal(await run(consumer, process.execPath, "imported.mjs"), "42 true\n42 true\n");
});

test("the example's own test passes", async () => {
  assert.match(await run(example, "npm", "test"), /pass 1\n/);
});

test("the example takes an order and fulfils it", async (context) => {
  const url = await postgresDatabase();
  const server = await start({ args: await migrate(url) });
  context.after(server.stop);
  const env = { ACTA_URL: server.url, DATABASE_URL: url, PORT: "0" };
  const [web, worker] = ["web", "worker"].map((name) => node(context, [`src/${name}.ts`], env, example));
  const address = await eventually(() => /http:\S+/.exec(web.stdout)?.[0]);
  const order = (cents) =>
    fetch(`${address}/orders`, { method: "POST", body: JSON.stringify({ customer: "north", cents }) });

  assert.deepEqual(
    [(await order(-1)).status, (await order(200_000)).status, await (await order(1250)).json()],
    [400, 201, { id: 2 }],
  );
  const receiptOf = async (id) => (await (await fetch(`${address}/orders/${id}`)).json()).receipt;
  assert.deepEqual([await eventually(() => receiptOf(2)), await receiptOf(1)], ["R-2", null]);
  assert.deepEqual(
    (await server.client.schedules()).map(({ name }) => name),
    ["shop-report"],
  );
  const reported = await server.client.queue("plain/shop").enqueue(null, { name: "report" });
  assert.deepEqual(await server.client.result(reported), { orders: 1 });
  worker.child.kill("SIGTERM");
  assert.deepEqual(await worker.ended, [0, null], worker.stderr);
});
