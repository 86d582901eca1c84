// Payloads that a producer's schema has accepted. tests/clients has the scenario that all languages play.

import assert from "node:assert/strict";
import { join } from "node:path";
import { defineJob } from "acta-client";
import Sqlite from "better-sqlite3";
import { z } from "zod";
import { connect, ddl, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import {
  all,
  api,
  endsOf,
  fixture,
  node,
  orchestrator,
  sharedServer,
  start,
  temporaryFolder,
  test,
  unique,
} from "./support.mjs";

const server = await sharedServer();
const IDLE = { untilIdle: true };

const define = (queue, schema, options) => defineJob({ name: "row", queue: queue.name, schema, ...options });
const firstEnds = (jobs) => Promise.all(jobs.map(async (job) => (await endsOf(server, job))[0]));

/** Claims the queue's jobs, and tells which are typed. */
async function claimTyped(queue, from = server) {
  const { items } = await api(from, "POST", `/queues/${queue.name}/claim`, { robot: "r", count: 100 });
  return items.map(({ plan }) => plan?.typed ?? false);
}

/** Each adds three jobs of a definition. */
const ROUTES = {
  async enqueue(client, row, options) {
    for (const payload of [1, 2, 3]) await client.enqueue(row, payload, options);
  },
  enqueueMany: (client, row, options) =>
    client.enqueueMany(
      row,
      [1, 2, 3].map((payload) => ({ payload, ...options })),
    ),
  "a shared request": (client, row, options) =>
    Promise.all([1, 2, 3].map((each) => client.enqueue(row, each, options))),
  async spawn(client, row, options) {
    const parents = client.queue(`${row.queue}-parents`);
    const parent = await parents.enqueue();
    const items = [1, 2, 3].map((payload) => ({ payload, ...options }));
    await client
      .worker(parents, { handleSignals: false })
      .handle((job) => job.spawn("rows", row, items, { detached: true }))
      .run(IDLE);
    await client.result(parent);
  },
};

for (const [route, add] of Object.entries(ROUTES)) {
  test(`${route} marks what a schema has accepted, unless the option says otherwise`, async () => {
    const middleware = [{ enqueue: (_, next) => next() }];
    for (const [schema, options, settings, expected] of [
      [z.number(), {}, {}, true],
      [z.number(), {}, { middleware }, true],
      [z.number(), { typed: false }, { middleware }, false],
      [undefined, {}, {}, false],
      [undefined, { typed: true }, {}, true],
    ]) {
      const { client, queue } = fixture(server, settings);
      await add(client, define(queue, schema), options);
      assert.deepEqual(await claimTyped(queue), [expected, expected, expected]);
    }
  });
}

test("the option is checked", async () => {
  const { queue } = fixture(server);
  await assert.rejects(queue.enqueue(1, { typed: "yes" }), { name: "ValidationError" });
});

test("a schedule is marked too", async (context) => {
  for (const [defaults, expected] of [
    [{}, [true]],
    [{ typed: false }, [undefined]],
  ]) {
    const proxy = await startProxy(context, server);
    const { client, queue } = fixture(proxy);
    await client.schedule(define(queue, z.number(), { defaults }), unique(), { schedule: "@yearly", payload: 1 });
    assert.deepEqual(
      proxy.requests.map(({ body }) => body.typed),
      expected,
    );
  }
});

test("an outbox row is marked too, so an older worker leaves its job for a newer one", async (context) => {
  const file = join(temporaryFolder(context), "shop.db");
  const database = new Sqlite(file).exec(await ddl("sqlite"));
  context.after(() => database.close());
  const connection = { dialect: "sqlite", query: (sql, parameters) => database.prepare(sql).run(...parameters) };
  const { client, queue } = fixture(server);
  const [older, newer] = [{}, { note: z.string().optional() }].map((shape) => define(queue, z.strictObject(shape)));
  const items = [undefined, false, true].map((typed) => ({ payload: { note: "new" }, typed }));
  await client.enqueueMany(newer, items, { connection });
  await client.enqueue(define(queue), { note: "unchecked" }, { connection });
  await orchestrator(server, "outbox", "relay", "--source", `sqlite:${file}`, "--until-idle");
  await client.worker(queue).handle(older, assert.fail).run(IDLE);
  const jobs = (await all(queue.find())).reverse();
  assert.deepEqual(await firstEnds(jobs), ["not-started", "failed", "not-started", "failed"]);
});

test("a PostgreSQL transaction is marked too", async (context) => {
  const url = await postgresDatabase(context);
  const own = await start({ args: await migrate(url) });
  try {
    const connection = await connect(context, url);
    const { client, queue } = fixture(own);
    const enqueue = () => client.enqueue(define(queue, z.number()), 1, { connection });
    await enqueue();
    await enqueue();
    assert.deepEqual(await claimTyped(queue, own), [true, true]);
  } finally {
    await own.stop();
  }
});

test("a refused payload is left for a newer worker with a warning, even if a hook wraps the error", async () => {
  const { client, queue, warnings } = fixture(server);
  const jobs = await queue.enqueueMany([true, false].map((typed) => ({ name: "row", typed, maxAttempts: 1 })));
  const middleware = [
    { handle: (_, next) => next().catch((cause) => Promise.reject(new Error("wrapped", { cause }))) },
  ];
  await client.worker(queue, { middleware }).handle(define(queue, z.number()), assert.fail).run(IDLE);
  assert.deepEqual(await firstEnds(jobs), ["not-started", "failed"]);
  assert.match(warnings.join(), /is left for another worker: .*wrapped/);
});

test("a handler's own invalid payload fails a typed job", async () => {
  const { client, queue } = fixture(server);
  const row = define(queue, z.number());
  const job = await client.enqueue(row, 1, { maxAttempts: 1 });
  await client
    .worker(queue)
    .handle(row, () => client.enqueue(row, "two"))
    .run(IDLE);
  assert.deepEqual(await firstEnds([job]), ["failed"]);
});

for (const [what, handler, others] of [
  ["succeeds", () => undefined, undefined],
  ["throws", (jobs) => assert.equal(jobs.length, 1), "batch-failed"],
]) {
  test(`in a batch that ${what}, only the refused job blames its payload`, async (context) => {
    const proxy = await startProxy(context, server);
    const { client, queue } = fixture(proxy);
    const jobs = await queue.enqueueMany(["one", 2, 3].map((payload) => ({ name: "row", payload, typed: true })));
    await client.worker(queue).handleBatch(define(queue, z.number()), { size: 3 }, handler).run(IDLE);
    assert.deepEqual(await firstEnds(jobs), ["not-started", others, others]);
    const [refused, valid] = proxy.sent("settle")[0].body.settlements.map(({ facts }) => facts);
    assert.deepEqual([refused.origin, refused.batch, valid?.origin], ["payload", undefined, undefined]);
  });
}

test("a child process leaves a refused payload for a newer worker", async (context) => {
  const { queue } = fixture(server);
  const items = [{ name: "one" }, { name: "many" }, { name: "many", payload: 1 }];
  const jobs = await queue.enqueueMany(items.map((item) => ({ ...item, typed: true })));
  const running = node(context, ["test/programs/typed.mjs", queue.name], { ACTA_URL: server.url });
  assert.equal((await running.ended)[0], 0, running.stderr);
  assert.deepEqual(await firstEnds(jobs), ["not-started", "not-started", undefined]);
});

test("under the test kit, a refused payload fails at once", async () => {
  const { client, queue } = fixture(server);
  const worker = client.worker(queue).handle(define(queue, z.number()), assert.fail);
  const enqueue = () => client.enqueue(define(queue, z.string()), "one");
  await assert.rejects(server.skipUntilFinished(await enqueue(), worker), { code: "invalid-payload" });
  const runs = await server.skipUntilFinished(await enqueue(), worker, { recordFailures: true });
  assert.deepEqual(
    runs.map(({ outcome }) => outcome),
    ["failed"],
  );
  assert.equal((await all(queue.find({ status: "failed" }))).length, 2);
});
