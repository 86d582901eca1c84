import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { setImmediate as turn } from "node:timers/promises";
import { BusinessError, Client, defineJob } from "acta-client";
import Database from "better-sqlite3";
import { z } from "zod";
import { ddl } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { all, fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const tag = (metadata) => ({
  enqueue({ items }, next) {
    for (const item of items) Object.assign(item.metadata, metadata);
    return next();
  },
});

test("metadata, cost and middleware are checked before anything is sent", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue } = fixture(proxy);
  for (const [item, message] of [
    [{ metadata: { tenant: 7 } }, /items\[1\].metadata.tenant must be a string/],
    [{ metadata: { a: "\0" } }, /without NUL/],
    [{ metadata: { "": "a" } }, /key that is empty/],
    [{ metadata: new Map() }, /metadata must be an object/],
    [{ metadata: { a: "é".repeat(2048) } }, /4097 bytes, more than the 4096/],
    [{ metadata: { ...Array(33).fill("") } }, /33 entries, more than the 32/],
    [{ cost: 0 }, /cost must be an integer from 1 to 1000000/],
  ]) {
    await assert.rejects(queue.enqueueMany([{}, item]), message);
  }
  for (const [middleware, message] of [
    [tag({ user: 1 }), /the middleware's items\[0\].metadata.user must be a string/],
    [{ enqueue: () => assert.fail("refused") }, /refused/],
    [{ enqueue() {} }, /the client's middleware\[0\] returned without calling next/],
    [{ enqueue: ({ items }, next) => (items.pop(), next()) }, /the number of items/],
  ]) {
    await assert.rejects(fixture(proxy, { middleware: [middleware] }).queue.enqueue(), message);
  }
  for (const middleware of [tag(), [tag], [{ handler() {} }], [{ handle: true }], [null]])
    assert.throws(() => new Client({ middleware }), /the client's middleware.* must be/);
  assert.deepEqual(proxy.requests, []);
  await fixture(proxy, { middleware: [tag({ absent: undefined })] }).queue.enqueue(1);
  assert.deepEqual(proxy.requests[0].body, { items: [{ payload: 1 }] });
});

test("jobs inherit the metadata of a handler that is running", async () => {
  const { client, queue, drain } = fixture(server);
  const target = fixture(server).queue;
  const child = defineJob({ name: "child", queue: target.name, defaults: { cost: 3, metadata: { kind: "child" } } });
  await queue.enqueue(null, { metadata: { tenant: "north", locale: "de" } });
  let late;
  const handler = async (job) => {
    await client.enqueue(child, "enqueued", { metadata: { locale: "fr" } });
    await job.spawn("one", child, [{ payload: "spawned" }], { detached: true });
    await assert.rejects(target.enqueue(0, { metadata: { a: "x".repeat(4090) } }), /with what it inherits/);
    late = AsyncResource.bind(() => target.enqueue("late"));
  };
  await drain(handler, { middleware: [tag({ by: "worker" })] });
  await late();
  assert.deepEqual(
    (await all(target.find())).map(({ payload, cost, metadata }) => [payload, cost, metadata]),
    [
      ["late", 1, {}],
      ["spawned", 3, { tenant: "north", locale: "de", kind: "child", by: "worker" }],
      ["enqueued", 3, { tenant: "north", locale: "fr", kind: "child" }],
    ],
  );
  await server.assertEnqueued(child, { metadata: { locale: "fr" }, count: 1 });
});

test("a schedule's jobs have its metadata and cost", async () => {
  const { client, queue } = fixture(server);
  const tick = defineJob({ name: "tick", queue: queue.name, defaults: { cost: 2, metadata: { a: "1" } } });
  await client.schedule(tick, "hourly", { schedule: "@every 1h", metadata: { b: "2" } });
  await server.skip("1h", []);
  await client.unschedule(tick, "hourly");
  const [{ cost, metadata }] = await server.assertEnqueued(tick);
  assert.deepEqual([cost, metadata], [2, { a: "1", b: "2" }]);
});

test("hooks nest in order, and replace the payload and the output outside the schema", async () => {
  const wrap = (name) => ({
    enqueue({ items }, next) {
      for (const item of items) item.payload = { [name]: item.payload };
      return next();
    },
    handle: async (_, next) => `${name}(${await next()})`,
  });
  const unwrap = {
    async handle(job, next) {
      job.payload = job.payload.b.a;
      return `worker(${await next()})`;
    },
  };
  const { client, queue } = fixture(server, { middleware: [wrap("a"), wrap("b")] });
  const trim = defineJob({ name: "trim", queue: queue.name, schema: z.string().trim() });
  await assert.rejects(client.enqueue(trim, 1), /payload of trim is invalid/);
  const [added] = await client.enqueueMany(trim, [Object.freeze({ payload: " x " })]);
  await server.runDue(client.worker(queue, { middleware: [unwrap] }).handle(trim, (job) => job.payload));
  assert.equal(await client.result(added), "a(b(worker(x)))");
});

const fail = () => Promise.reject(new Error("broken"));
const refuse = () => Promise.reject(new BusinessError("refused"));
for (const [what, handle, handler, expected] of [
  ["forgets next", () => 1, assert.fail, /^failed .*worker's middleware\[0\] returned without calling next/],
  ["neither awaits nor returns next", (_, next) => void next(), () => turn(7), /^succeeded 7/],
  ["calls next twice", (_, next) => next().catch(next), fail, /^failed .*twice/],
  ["swallows an error", (_, next) => next().catch(() => "event id"), fail, /^failed Error: broken/],
  ["replaces an error", (_, next) => next().catch(refuse), fail, /^failed refused/],
  ["answers an error with a hold", (job, next) => next().catch(() => job.holdLimit("1h")), fail, /^scheduled/],
]) {
  test(`a hook that ${what} leaves the job with the right outcome`, async () => {
    const { client, queue, drain } = fixture(server);
    const added = await queue.enqueue(null, { maxAttempts: 1 });
    await drain(handler, { middleware: [{ handle }] });
    const { state, output, failure } = await client.job(added);
    assert.match(`${state} ${output ?? failure?.message}`, expected);
  });
}

test("a wait is no failure to a hook, even if the handler wraps its error or goes on waiting", async () => {
  const { queue, drain } = fixture(server);
  const handlers = [
    (job) => job.sleep("1h", { step: "rest" }),
    (job) => job.waitForSignal("go", { step: "go" }).catch(fail),
    (job) => job.sleep("1h", { step: "rest" }).catch(() => job.sleep("2h", { step: "rest" })),
    (job) => job.step("call", () => job.holdLimit("1h")),
  ];
  await queue.enqueueMany(handlers.map((_, payload) => ({ payload, maxAttempts: 1 })));
  const seen = [];
  const middleware = [{ handle: async (_, next) => seen.push(await next()) }];
  const { unfinished } = await drain((job) => handlers[job.payload](job), { middleware });
  assert.deepEqual([unfinished, seen], [4, Array(4).fill(undefined)]);
});

test("in a synchronous transaction, a hook writes or throws at once", async () => {
  const database = new Database(":memory:").exec(await ddl("sqlite"));
  const connection = { dialect: "sqlite", query: (sql, values) => database.prepare(sql).run(values) };
  const enqueue = database.transaction((hook) => {
    void fixture(server, { middleware: [hook] }).queue.enqueue(1, { connection, cost: 2 });
  });
  assert.throws(() => enqueue({ enqueue: () => assert.fail("refused") }), /refused/);
  assert.throws(() => enqueue(tag({ user: 1 })), /must be a string/);
  assert.throws(() => enqueue({ enqueue: (_, next) => turn().then(next) }), /cannot wait for an enqueue hook/);
  await turn();
  enqueue(tag({ user: "1" }));
  const rows = database.prepare("SELECT options FROM acta_outbox").pluck().all();
  assert.deepEqual(
    rows.map((row) => JSON.parse(row)),
    [{ metadata: { user: "1" }, cost: 2 }],
  );
});
