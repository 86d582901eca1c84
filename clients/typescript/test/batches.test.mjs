import assert from "node:assert/strict";
import { BusinessError, defineJob, SystemError } from "acta-client";
import { z } from "zod";
import { frequentHeartbeats } from "./heartbeats.mjs";
import { startProxy } from "./proxy.mjs";
import { aborted, api, endsOf, eventually, fixture, gate, numbered, sharedServer, test } from "./support.mjs";
import { skippableTimeouts } from "./timeouts.mjs";

const server = await sharedServer();
const IDLE = { untilIdle: true };
const payloads = (jobs) => jobs.map(({ payload }) => payload);
const summary = (jobs) => jobs.map(({ state, attempts }) => `${state} ${attempts}`);

/** Adds jobs named `row`, and makes a worker that records its calls. */
async function batches(count, batch, handler, { item, settings, via = server } = {}) {
  const parts = fixture(via);
  const added = await parts.queue.enqueueMany(numbered(count, { name: "row", maxAttempts: 1, ...item }));
  const calls = [];
  const worker = parts.client.worker(parts.queue, { handleSignals: false, ...settings });
  worker.handleBatch("row", batch, (jobs, call) => (calls.push(payloads(jobs)), handler(jobs, call)));
  return { ...parts, added, calls, worker, jobs: () => parts.read(added) };
}

test("the options and the middleware of a batch handler are checked", async () => {
  const { worker } = await batches(0, { size: 2 }, payloads, { settings: { middleware: [{ handle() {} }] } });
  assert.throws(() => worker.handleBatch("a", payloads, { size: 2 }), /handleBatch\(job, { size }, handler\)/);
  assert.throws(() => worker.handleBatch("a", { size: 1001 }, payloads), /size must be an integer from 1 to 1000/);
  await assert.rejects(worker.run(), /middleware\[0\] has handle but not handleBatch/);
});

test("a settle claims the next whole batch", async (context) => {
  const via = await startProxy(context, server);
  const { worker, calls, jobs } = await batches(25, { size: 10 }, payloads, { via });
  await worker.run(IDLE);
  assert.deepEqual(
    calls.map(({ length }) => length),
    [10, 10, 5],
  );
  assert.equal(via.sent("settle")[0].body.claim.count, 10);
  assert.ok((await jobs()).every(({ output, payload }) => output === payload));
});

const check = async ({ payload }) => (payload === 1 ? Promise.reject(new BusinessError("odd")) : payload);
for (const [what, handler] of Object.entries({
  "outputs and errors": () => [0, new BusinessError("odd"), 2],
  promises: (jobs) => jobs.map(check),
  "settled promises": (jobs) => Promise.allSettled(jobs.map(check)),
})) {
  test(`a list of ${what} gives each job its outcome, and a hook replaces only outputs`, async () => {
    const middleware = [{ handleBatch: async (_, next) => (await next()).map((result) => `<${result}>`) }];
    const { worker, jobs } = await batches(3, { size: 3 }, handler, { settings: { middleware } });
    await worker.run(IDLE);
    assert.deepEqual(
      (await jobs()).map(({ output, failure }) => output ?? failure.message),
      ["<0>", "odd", "<2>"],
    );
  });
}

test("an invalid payload fails alone", async () => {
  const { client, queue, read } = fixture(server);
  const row = defineJob({ name: "row", queue: queue.name, schema: z.number().positive().transform(String) });
  const added = await queue.enqueueMany(numbered(3, { name: "row" }));
  await client.worker(queue).handleBatch(row, { size: 3 }, payloads).run(IDLE);
  assert.deepEqual(
    (await read(added)).map(({ output, failure }) => output ?? failure.code),
    ["invalid-payload", "1", "2"],
  );
});

for (const [what, misbehave, message] of [
  ["throws", () => assert.fail("poison"), /poison/],
  ["returns too few results", () => [], /returned 0 results for 1 jobs/],
]) {
  test(`a call that ${what} is split until the bad job is alone`, async () => {
    const handler = (jobs) => (payloads(jobs).includes(0) ? misbehave() : undefined);
    const { worker, calls, jobs, warnings } = await batches(16, { size: 16 }, handler);
    await worker.run(IDLE);
    assert.deepEqual(
      calls.filter((call) => call.includes(0)).map(({ length }) => length),
      [16, 4, 1],
    );
    assert.deepEqual(summary(await jobs()), ["failed 1", ...Array(15).fill("succeeded 1")]);
    assert.match((await jobs())[0].failure.message, message);
    assert.deepEqual(await endsOf(server, (await jobs())[1]), ["batch-failed", "batch-failed"]);
    assert.match(warnings[0], /and 15 more failed, so its jobs will run in smaller ones/);
  });
}

test("jobs that may not be repeated fail with the error of their call", async () => {
  const reverse = (jobs) => jobs.reverse();
  const { worker, calls, jobs } = await batches(2, { size: 2 }, reverse, { item: { retryable: false } });
  await worker.run(IDLE);
  assert.deepEqual([calls.length, (await jobs()).map(({ failure }) => failure.code)], [1, ["TypeError", "TypeError"]]);
});

test("a call's retryAfter delays its jobs, without using their attempts", async () => {
  const busy = () => Promise.reject(new SystemError("busy", { retryAfter: "1h" }));
  const { worker, calls, jobs } = await batches(2, { size: 2 }, busy);
  await worker.run(IDLE);
  assert.deepEqual([calls.length, summary(await jobs())], [1, ["scheduled 0", "scheduled 0"]]);
});

test("a batch stops waiting when its claim brings a job that cannot join it", async () => {
  const { worker, calls, queue, added } = await batches(1, { size: 3, wait: "1h" }, payloads, {
    item: { priority: 0 },
  });
  await api(server, "POST", `/queues/${queue.name}/claim`, { robot: "r" });
  const settlements = [{ id: added[0].id, fence: 1, outcome: "release", reason: "batch-failed" }];
  await api(server, "POST", `/queues/${queue.name}/settle`, { robot: "r", settlements });
  await queue.enqueue(1, { name: "row", priority: 100 });
  await worker.run(IDLE);
  assert.deepEqual(calls, [[1], [0]]);
});

test("bad jobs among batches and single jobs neither exceed the slots nor repeat a success", async () => {
  let [running, most] = [0, 0];
  const done = [];
  const handler = async (jobs) => {
    most = Math.max(most, ++running);
    await jobs[0].start().finally(() => running--);
    if (jobs.some(({ payload }) => payload % 40 === 39)) throw new BusinessError("poison");
    done.push(...jobs.map(({ id }) => id));
  };
  const { queue, worker, read } = await batches(0, { size: 16, wait: 5 }, handler, { settings: { concurrency: 3 } });
  const items = numbered(200, { attemptTimeout: "1h" }).map((item) => ({
    ...item,
    name: item.payload % 10 ? "row" : "one",
  }));
  const added = await queue.enqueueMany(items);
  const { states } = await worker.handle("one", (job) => handler([job])).run(IDLE);
  assert.deepEqual([states.succeeded, states.failed, done.length, most <= 3], [195, 5, 195, true]);
  // With its timeout, a single job that was claimed without a slot would have been released.
  for (const { raw } of await read(added.filter((_, index) => index % 10 === 0))) assert.equal(raw.fence, 1);
});

test("a batch waits to be full, without a job that is cancelled meanwhile", async (context) => {
  frequentHeartbeats(context);
  const via = await startProxy(context, server);
  const made = await batches(2, { size: 3, wait: "1h" }, payloads, { via, settings: { concurrency: 2 } });
  const run = made.worker.run(IDLE);
  await made.reaches(made.added[0], "claimed");
  await made.client.cancel(made.added[0]);
  const beats = via.sent("heartbeat").length;
  await eventually(() => via.sent("heartbeat").length > beats + 1);
  await made.queue.enqueue(2, { name: "row" });
  assert.deepEqual([(await run).states.cancelled, made.calls], [1, [[1, 2]]]);
});

test("a timeout ends the wait for a batch, and a stop releases it", async () => {
  const item = { attemptTimeout: "10s" };
  const { worker, queue, added, reaches, read } = await batches(1, { size: 3, wait: "1h" }, payloads, { item });
  const run = worker.run();
  await reaches(added[0], "succeeded");
  const next = await queue.enqueue(1, { name: "row" });
  await reaches(next, "claimed");
  await Promise.all([worker.stop(), run]);
  assert.deepEqual(summary(await read([next])), ["ready 0"]);
});

test("a cancel during the call stops only its job", async (context) => {
  frequentHeartbeats(context);
  const handler = async ([one, other], { signal }) => {
    await server.client.cancel(one);
    await aborted(one.signal);
    return [one.signal.reason, signal.aborted || other.signal.aborted];
  };
  const { worker, jobs } = await batches(2, { size: 2 }, handler);
  await worker.run(IDLE);
  const [one, other] = await jobs();
  assert.deepEqual([one.state, other.output], ["cancelled", false]);
});

test("a call that hangs is stopped and released before its timeout", async (context) => {
  const via = await startProxy(context, server);
  const [hung, skip] = [gate(), skippableTimeouts(context)];
  const handler = (jobs, { signal }) => (jobs.length > 1 ? new Promise(() => hung.open(signal)) : undefined);
  const { worker, queue, added } = await batches(1, { size: 2 }, handler, { via });
  await queue.enqueue(1, { name: "row", attemptTimeout: "100m" });
  const run = worker.run(IDLE);
  const signal = await hung.opened;
  skip(added[0], 96 * 60_000);
  await run;
  assert.equal(signal.reason.name, "AttemptTimeoutError");
  assert.deepEqual(
    via.sent("settle")[0].body.settlements.map(({ outcome }) => outcome),
    ["stopped", "stopped"],
  );
  assert.deepEqual(await endsOf(server, added[0]), ["batch-failed"]);
});

test("a hold applies to every job of the call, and a wait only to its own", async () => {
  const settings = { middleware: [{ handleBatch: (_, next) => next().catch(assert.fail) }] };
  const held = await batches(2, { size: 2 }, ([job]) => job.holdLimit("1h"), { settings });
  await api(server, "PUT", `/queues/${held.queue.name}/limits/vendor`, { concurrency: 5 });
  await held.worker.run(IDLE);
  assert.deepEqual([held.calls.length, summary(await held.jobs())], [1, ["scheduled 0", "scheduled 0"]]);

  const slept = await batches(
    2,
    { size: 2 },
    ([job]) => (job.payload ? undefined : job.sleep("1h", { step: "rest" })),
    { settings },
  );
  await slept.worker.run(IDLE);
  assert.deepEqual(summary(await slept.jobs()), ["scheduled 0", "succeeded 1"]);
});

for (const [how, run] of Object.entries({
  "a worker": (worker) => worker.run(IDLE),
  "the test kit": (worker) => server.runDue(worker),
})) {
  test(`holds do not shrink the batches of ${how}`, async () => {
    const handler = ([job]) => (calls.length <= 3 ? job.holdLimit("1h") : undefined);
    const { worker, calls, added } = await batches(20, { size: 20 }, handler);
    for (let round = 0; round < 4; round++) {
      await run(worker);
      await server.skip("2h", []);
    }
    assert.deepEqual(
      calls.map(({ length }) => length),
      [20, 20, 20, 20],
    );
    assert.deepEqual(await endsOf(server, added[19]), ["held", "held", "held"]);
  });
}

test("a hold that the handler returns as the error of other jobs holds those too", async () => {
  const seen = [];
  const settings = { middleware: [{ handleBatch: async (_, next) => void seen.push(...(await next())) }] };
  const handler = ([, job]) => job.holdLimit("1h").catch((error) => ["done", error, error]);
  const { worker, jobs } = await batches(3, { size: 3 }, handler, { settings });
  await worker.run(IDLE);
  assert.deepEqual(summary(await jobs()), ["succeeded 1", "scheduled 0", "scheduled 0"]);
  assert.deepEqual(seen, ["done", undefined, undefined]);
});

test("the test kit runs batches without waiting, and rejects with a call's error", async () => {
  const handler = (jobs) => assert.ok(!payloads(jobs).includes(4), "poison");
  const { worker, calls } = await batches(5, { size: 3, wait: "1h" }, handler);
  await assert.rejects(server.runDue(worker), /poison/);
  const runs = await server.runDue(worker, { recordFailures: true });
  assert.deepEqual(calls, [[0, 1, 2], [3, 4], [3], [4]]);
  assert.deepEqual(
    runs.map(({ outcome }) => outcome),
    ["succeeded", "failed"],
  );
});
