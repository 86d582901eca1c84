// Jobs that are claimed ahead. tests/clients has the scenarios that all languages play.

import assert from "node:assert/strict";
import { BusinessError } from "acta-client";
import { frequentHeartbeats } from "./heartbeats.mjs";
import { startProxy } from "./proxy.mjs";
import { endsOf, eventually, fixture, gate, node, numbered, orchestrator, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const IDLE = { untilIdle: true, waitForLimits: false };

const claimsAhead = ({ headers }) => headers["acta-claims-ahead"] === "true";
const limit = (queue, ...options) =>
  orchestrator(server, "limits", "set", "api", "--concurrency=9", "--queue", queue.name, ...options);
const fail = () => assert.fail();

test("only a worker with prefetch or batches says that it claims ahead", async (context) => {
  for (const [make, expected] of [
    [(client, queue) => client.worker(queue, { concurrency: 2 }).handle(fail), false],
    [(client, queue) => client.worker(queue, { prefetch: 1 }).handle(fail), true],
    [(client, queue) => client.worker(queue).handleBatch("row", { size: 1 }, fail), true],
  ]) {
    const proxy = await startProxy(context, server);
    const { client, queue } = fixture(proxy);
    await queue.enqueueMany(numbered(3, { name: "row", maxAttempts: 1 }));
    assert.equal((await make(client, queue).run(IDLE)).states.failed, 3);
    assert.deepEqual(new Set(proxy.sent("settle").map(claimsAhead)), new Set([expected]));
    assert.ok(expected || !proxy.requests.some(claimsAhead));
  }
});

for (const [what, end, waits] of [
  ["a system failure", fail, true],
  ["a business failure", () => Promise.reject(new BusinessError("no")), false],
  ["a success", () => undefined, false],
]) {
  test(`after ${what}, the next job ${waits ? "waits" : "does not wait"} for the settle`, async (context) => {
    const proxy = await startProxy(context, server);
    const { queue, drain } = fixture(proxy);
    await queue.enqueueMany(numbered(2, { maxAttempts: 1 }));
    let wasSettled;
    const handler = ({ payload }) => (payload === 0 ? end() : (wasSettled = proxy.sent("settle")[0]?.applied ?? false));
    await drain(handler, { prefetch: 1 });
    assert.equal(wasSettled, waits);
  });
}

test("a pause releases a batch that is still filling, and frees its slot", async (context) => {
  frequentHeartbeats(context);
  const { client, queue, reaches } = fixture(server);
  const job = await queue.enqueue(0, { name: "row" });
  const running = client.worker(queue).handleBatch("row", { size: 2, wait: "1h" }, fail).run(IDLE);
  await reaches(job, "claimed");
  await orchestrator(server, "queues", "pause", "--queue", queue.name);
  await running;
  assert.deepEqual(await endsOf(server, job), ["released"]);
});

test("a hold releases the waiting jobs of that limit in another queue, and no others", async () => {
  const [holding, limited, free] = [fixture(server), fixture(server), fixture(server)];
  await limit(holding.queue, "--share-with", limited.queue.name);
  const [started, mayHold] = [[], gate()];
  const queues = [holding, limited, free].map(({ queue }) => queue);
  const worker = holding.client.worker(queues, { prefetch: 5 }).handle(async (job) => {
    started.push(job.payload);
    if (job.payload === "holding") await mayHold.opened.then(() => job.holdLimit("1h"));
  });
  await holding.queue.enqueue("holding");
  const running = worker.run(IDLE);
  await eventually(() => started.length > 0);
  const jobs = [await limited.queue.enqueue("limited"), await free.queue.enqueue("free")];
  for (const job of jobs) await free.reaches(job, "claimed");
  mayHold.open();
  await running;
  assert.deepEqual(started, ["holding", "free"]);
  assert.deepEqual(await Promise.all(jobs.map((job) => endsOf(server, job))), [["released"], []]);
});

test("if the heartbeat after a hold fails, the waiting jobs are released and the worker goes on", async (context) => {
  const proxy = await startProxy(context, server, (request) =>
    request.route === "heartbeat" && claimsAhead(request) ? 503 : undefined,
  );
  const [holding, free] = [fixture(proxy), fixture(server)];
  await limit(holding.queue);
  const mayHold = gate();
  const worker = holding.client
    .worker([holding.queue, free.queue], { prefetch: 5 })
    .handle("hold", (job) => mayHold.opened.then(() => job.holdLimit("1h")))
    .handle(() => undefined);
  const holder = await holding.queue.enqueue(0, { name: "hold" });
  const running = worker.run(IDLE);
  await free.reaches(holder, "claimed");
  const job = await free.queue.enqueue();
  await free.reaches(job, "claimed");
  mayHold.open();
  await running;
  assert.deepEqual([(await free.client.job(job)).state, (await endsOf(server, job))[0]], ["succeeded", "released"]);
});

test("a job whose claim was on its way during a hold does not start", async (context) => {
  const [mayHold, wasSettled] = [gate(), gate()];
  let isHeldUp = false;
  // The second claim's response comes only after the settle's.
  const holdUp = async (answer) => {
    if (!answer.includes('"late"')) return;
    isHeldUp = true;
    await wasSettled.opened;
  };
  const proxy = await startProxy(context, server, ({ route }) => (route === "claim" ? holdUp : undefined));
  const { queue, worker } = fixture(proxy);
  await limit(queue);
  const started = [];
  const handler = (job) => (started.push(job.payload), mayHold.opened.then(() => job.holdLimit("1h")));
  await queue.enqueue("holding");
  const running = worker(handler, { prefetch: 1 }).run(IDLE);
  await eventually(() => started.length > 0);
  const late = await queue.enqueue("late");
  await eventually(() => isHeldUp);
  mayHold.open();
  await eventually(() => proxy.sent("settle")[0]?.applied);
  wasSettled.open();
  await running;
  assert.deepEqual([started, await endsOf(server, late)], [["holding"], ["released"]]);
});

test("a hold in a child process releases the waiting jobs", async (context) => {
  const { queue } = fixture(server);
  await limit(queue);
  const jobs = await queue.enqueueMany(numbered(2));
  const running = node(context, ["test/programs/ahead.mjs", queue.name], { ACTA_URL: server.url });
  assert.equal((await running.ended)[0], 0, running.stderr);
  assert.deepEqual(await Promise.all(jobs.map((job) => endsOf(server, job))), [["held"], ["released"]]);
});
