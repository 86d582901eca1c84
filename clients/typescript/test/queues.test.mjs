// Workers of several queues, held limits and full queues.

import assert from "node:assert/strict";
import { ApiError, defineJob, QueueFullError } from "acta-client";
import { drizzle } from "drizzle-orm/node-postgres";
import { connect, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { api, eventually, fixture, gate, numbered, sharedServer, start, test, unique } from "./support.mjs";

const server = await sharedServer();

/** New queues of different kinds, with so many jobs in each. */
function filled(...counts) {
  const fill = async (count, index) => {
    const { queue } = fixture(server, { kind: ["plain", "jobs", "transactions"][index] });
    await queue.enqueueMany(numbered(count, { name: "abc"[index] }));
    return queue;
  };
  return Promise.all(counts.map(fill));
}

test("a worker's queues are checked", async () => {
  const { client } = fixture(server);
  for (const [queues, message] of [
    [[], /at least one queue/],
    [["a", "transactions/a"], /transactions\/a twice/],
    [{ a: 0.5 }, /the weight of a must be an integer from 1 to 1000/],
    [new Map([["a", 1]]), /must be an object/],
  ]) {
    assert.throws(() => client.worker(queues), message);
  }
  const worker = client.worker(["a", "b"]).handle(defineJob({ name: "x", queue: "a" }), () => 1);
  await assert.rejects(worker.run(), /no handler for transactions\/b/);
});

for (const [how, run] of Object.entries({
  "a worker": (worker) => worker.run({ untilIdle: true }),
  "the test kit": (worker) => server.runDue(worker),
})) {
  test(`${how} takes a list of queues in strict order`, async () => {
    const queues = await filled(2, 2, 2);
    let order = "";
    const handler = ({ name }) => (order += name) === "aabbc" && queues[0].enqueue(0, { name: "a" });
    await run(server.client.worker(queues).handle(handler));
    assert.equal(order, "aabbcac");
  });

  test(`${how} shares starts by weight, and an empty queue earns no credit`, async () => {
    const [a, b] = await filled(0, 9);
    let order = "";
    const handler = ({ name }) => (order += name) === "bbbbb" && a.enqueueMany(numbered(8, { name: "a" }));
    await run(server.client.worker({ [a.name]: 2, [b.name]: 1 }).handle(handler));
    assert.equal(order, "bbbbbaaabaabaabab");
  });
}

test("queues share the slots, and the remainder adds them up", async () => {
  const queues = await filled(2, 3);
  await queues[1].enqueue(0, { runAt: "1h" });
  const [finish, started] = [gate(), []];
  const worker = fixture(server).client.worker(queues, { concurrency: 3 });
  const run = worker.handle((job) => (started.push(job.name), finish.opened)).run({ untilIdle: true });
  await eventually(() => started.length === 3);
  await server.assertEnqueued(queues[1], { state: "ready", count: 2 });
  finish.open();
  const { states, unfinished, reason } = await run;
  assert.deepEqual([states.succeeded, unfinished, reason], [5, 1, "deferred"]);
});

test("a stop releases the jobs of a claim whose answer was lost", async (context) => {
  const queues = await filled(0, 1);
  const proxy = await startProxy(context, server, ({ url, socket }) => {
    if (url !== "/claim" || proxy.sent("claim").length > 1) return undefined;
    // A stop that overtook the claim would end it before it has taken the job.
    return () => {
      void worker.stop();
      socket.destroy();
    };
  });
  const worker = fixture(proxy).client.worker(queues).handle(assert.fail);
  await worker.run();
  const [{ attempts, raw }] = await server.assertEnqueued(queues[1], { state: "ready" });
  assert.deepEqual([attempts, raw.fence], [0, 1]);
});

test("a job that has lost two leases keeps the worker from its other queues", async (context) => {
  const [a, b] = await filled(1, 1);
  for (let lost = 0; lost < 2; lost++) {
    await api(server, "POST", `/queues/${a.name}/claim`, { robot: unique(), lease: "1s" });
    await server.skip("1h", []);
  }
  await server.skip("1h", []);
  const proxy = await startProxy(context, server);
  const worker = fixture(proxy)
    .client.worker([a, b], { concurrency: 2 })
    .handle("b", () => 1);
  worker.handle("a", async () => {
    await eventually(() => proxy.sent("claim").length > 2);
    await server.assertEnqueued(b, { state: "ready" });
  });
  assert.equal((await worker.run({ untilIdle: true })).states.succeeded, 2);
});

test("a suspect that runs well lets its worker go back to the other queues", { full: true }, async () => {
  const [a, b] = await filled(1, 1);
  for (let lost = 0; lost < 2; lost++) {
    await api(server, "POST", `/queues/${a.name}/claim`, { robot: unique(), lease: "1s" });
    await server.skip("1h", []);
  }
  await server.skip("1h", []);
  const other = gate();
  const worker = fixture(server).client.worker([a, b], { concurrency: 2 });
  worker.handle("a", ({ raw }) => other.opened.then(() => raw.aloneUntil)).handle("b", () => other.open());
  await worker.run({ untilIdle: true });
  const [{ output }] = await server.assertEnqueued(a, { state: "succeeded" });
  assert.ok((await server.now()) >= new Date(output));
});

test("a hold stops the other jobs under the limit, and uses no attempt", async () => {
  const { queue, worker, read } = fixture(server);
  const added = await queue.enqueueMany(numbered(2, { maxAttempts: 1 }));
  await api(server, "PUT", `/queues/${queue.name}/limits/vendor`, { rate: "100/s" });
  let calls = 0;
  const working = worker(async (job) => {
    // Not awaited.
    if (calls++ === 0) void job.holdLimit("1h", { limit: "vendor" });
  });
  assert.deepEqual(
    (await server.skip("50m", working)).map(({ outcome }) => outcome),
    ["waiting"],
  );
  await server.skip("11m", working);
  for (const { state, attempts } of await read(added)) assert.deepEqual([state, attempts], ["succeeded", 1]);
});

test("without a limit, a hold warns and only gives the job back", async () => {
  const { client, queue, drain, warnings } = fixture(server);
  const added = await queue.enqueue();
  const until = new Date((await server.now()).getTime() + 3_600_000);
  await drain((job) => job.holdLimit(until));
  assert.deepEqual((await client.job(added)).runAt, until);
  assert.match(warnings[0], /waits without holding a limit/);
});

test("a full queue refuses an enqueue at once, over HTTP and in a transaction", async (context) => {
  const url = await postgresDatabase(context);
  const own = await start({ args: await migrate(url) });
  context.after(own.stop);
  const { queue, warnings } = fixture(own);
  await queue.enqueueMany(numbered(3));
  await api(own, "PATCH", `/queues/${queue.name}`, { maxBacklog: 2 });
  const database = await connect(context, url);
  for (const connection of [undefined, database, drizzle(database)]) {
    // The cap is approximate.
    const error = await eventually(() =>
      queue.enqueue(0, { connection }).then(
        () => undefined,
        (error) => error,
      ),
    );
    assert.ok(error instanceof QueueFullError && error instanceof ApiError, error);
  }
  assert.deepEqual(warnings, []);
});
