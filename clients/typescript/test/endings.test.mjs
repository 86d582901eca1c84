// The facts that a worker reports, where Node.js needs its own means. tests/clients has the scenarios that all play.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { describe } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { BusinessError } from "acta-client";
import { MAX_BLOCK_MS, StandbyJobs } from "../dist/worker/standby-jobs.js";
import { frequentHeartbeats } from "./heartbeats.mjs";
import { startProxy } from "./proxy.mjs";
import { aborted, api, endsOf, eventually, fixture, gate, node, numbered, sharedServer, test } from "./support.mjs";
import { skippableTimeouts } from "./timeouts.mjs";

const require = createRequire(import.meta.url);
const server = await sharedServer();
const FULL = { full: true };
const IDLE = { untilIdle: true };
const SHORT = { maxAttempts: 1, attemptTimeout: 4000 };

function startWorker(context, queue, options = {}) {
  const args = ["test/programs/endings.mjs", queue.name, JSON.stringify(options)];
  const running = node(context, args, { ACTA_URL: server.url });
  const announced = async () => Number(await eventually(() => running.stdout.split("\n")[0]));
  return Object.assign(running, { announced });
}

/** Why the job's claim of this number has ended, once it has. */
const endOf = (job, claim = 1) => eventually(async () => (await endsOf(server, job))[claim - 1]);

test("an ordinary failure has no facts, and that of a batch is cut short", async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue } = fixture(proxy);
  await queue.enqueueMany(numbered(2, { name: "row", maxAttempts: 1, attemptTimeout: "1h" }));
  const handler = () => Promise.reject(new Error("x".repeat(5000)));
  await client.worker(queue, { handleSignals: false }).handleBatch("row", { size: 2 }, handler).run(IDLE);
  const [shared, , alone] = proxy.sent("settle").flatMap(({ body }) => body.settlements);
  assert.deepEqual([shared.facts.batch, shared.message.length, shared.details], [2, 1024, undefined]);
  assert.deepEqual([alone.facts, alone.message.length > 5000, "traceback" in alone.details], [undefined, true, true]);
});

test("a server that refuses facts fails no healthy job", async (context) => {
  frequentHeartbeats(context);
  const skip = skippableTimeouts(context);
  const refuses = ({ body }) => body?.settlements?.some(({ facts }) => facts) && 400;
  const { client, queue, drain, read } = fixture(await startProxy(context, server, refuses));
  const added = await queue.enqueueMany(numbered(3, { maxAttempts: 1, attemptTimeout: "1h" }));
  await drain(async (job) => {
    if (job.fence > 1) return;
    if (job.payload === 0) await client.cancel(job);
    else skip(job, 3_600_000);
    if (job.payload < 2) throw await aborted(job.signal);
    await delay(20);
    throw new BusinessError("declined", { details: { by: "bank" } });
  });
  const jobs = await read(added);
  assert.deepEqual(
    jobs.map(({ state }) => state),
    ["cancelled", "succeeded", "failed"],
  );
  assert.deepEqual(jobs[2].failure.details, { by: "bank" });
});

test("a batch is abandoned once all its jobs are lost, although they were asked to stop before", async (context) => {
  frequentHeartbeats(context);
  const call = require("../dist/worker/call.js");
  const { PATIENCE_MS } = call;
  call.PATIENCE_MS = 50;
  context.after(() => Object.assign(call, { PATIENCE_MS }));
  const { client, queue, warnings } = fixture(server);
  const added = await queue.enqueueMany(numbered(2, { name: "row" }));
  const started = gate();
  const worker = client.worker(queue, { handleSignals: false, grace: 0 });
  context.after(() => worker.stop());
  const run = worker.handleBatch("row", { size: 2 }, (_, batch) => new Promise(() => started.open(batch))).run(IDLE);
  const { signal } = await started.opened;
  for (const job of added) await client.cancel(job);
  await aborted(signal);
  for (const { id } of added) {
    await delay(100);
    assert.doesNotMatch(warnings.join(), /has not stopped/);
    await client.cancel(id, { force: true });
  }
  await eventually(() => /has not stopped.*abandoned handlers: 1/.test(warnings.join()));
  await run;
});

/** The state of an interrupted job when the first retry of a job that has timed out begins beside it. */
async function stateOfInterruptedNeighbour(maxAttempts, workMs) {
  const { queue, drain, read } = fixture(server);
  const added = await queue.enqueueMany(numbered(2, { maxAttempts, backoff: "none", attemptTimeout: "1h" }));
  await api(server, "POST", `/queues/${queue.name}/claim`, { robot: "r", count: 2 });
  const settlements = [
    { id: added[0].id, fence: 1, outcome: "stopped", facts: { stop: "timeout" } },
    { id: added[1].id, fence: 1, outcome: "failed", facts: { origin: "worker" } },
  ];
  await api(server, "POST", `/queues/${queue.name}/settle`, { robot: "r", settlements });
  await drain(async ({ payload }) => (payload ? delay(workMs) : (await read(added))[1].state), { concurrency: 2 });
  return (await read(added))[0].output;
}

test("an interrupted job finishes before the retry of a job that has timed out begins", async () => {
  assert.equal(await stateOfInterruptedNeighbour(3, 100), "succeeded");
});

test("a last attempt gives none of its time to an interrupted job", async () => {
  assert.equal(await stateOfInterruptedNeighbour(2, 4000), "claimed");
});

test("without timeouts, a blocked loop gives back in the end all but its culprit and jobs that often meet it", () => {
  const jobs = new StandbyJobs();
  for (const [serial, id] of ["culprit", "neighbour", "unlucky"].entries())
    jobs.add({ id, fence: 1, serial: serial + 1, plan: { oftenInterrupted: id === "unlucky" }, timeoutAtMs: Infinity });
  const givenBack = (blockedMs) => jobs.takeNeighbours({ serial: 1, blockedMs }, 0).map(({ job }) => job.id);
  assert.deepEqual([MAX_BLOCK_MS - 1, MAX_BLOCK_MS, MAX_BLOCK_MS].map(givenBack), [[], ["neighbour"], []]);
});

describe("a worker's process", { concurrency: 4 }, () => {
  for (const [how, isIsolated] of Object.entries({ "without isolation": false, "with isolation": true })) {
    test(`a signal that arrives during execSync ${how} is seen before its failure`, async (context) => {
      const { queue } = fixture(server);
      const added = await queue.enqueue(null, { name: "signal", maxAttempts: 1 });
      await startWorker(context, queue, { isIsolated }).ended;
      assert.deepEqual(await endsOf(server, added), ["interrupted"]);
    });
  }

  for (const [what, name, isIsolated] of [
    ["a handler that computes", "block", false],
    ["a handler before its first await", "freeze", false],
    ["only the child", "hang", true],
  ]) {
    test(`a freeze of ${what} gives a free run`, FULL, async (context) => {
      const { queue } = fixture(server);
      const added = await queue.enqueue(null, { name, ...SHORT });
      const pid = await startWorker(context, queue, { isIsolated }).announced();
      await delay(700);
      process.kill(pid, "SIGSTOP");
      await delay(1500);
      process.kill(pid, "SIGCONT");
      assert.equal(await endOf(added), "interrupted");
    });
  }

  test("a handler that blocks for longer than its lease has no excuse", FULL, async (context) => {
    const { queue } = fixture(server);
    const added = await queue.enqueue(2500, { name: "block", ...SHORT, lease: 2000 });
    startWorker(context, queue);
    assert.equal(await endOf(added), "timed-out");
  });

  test("the neighbours of a handler that blocks for good are given back", FULL, async (context) => {
    const { queue, read } = fixture(server);
    const neighbour = { name: "hang", maxAttempts: 1 };
    const items = [neighbour, { ...neighbour, ...SHORT }, { name: "block", ...SHORT }, neighbour];
    const [once, ...added] = await queue.enqueueMany([{ ...neighbour, retryable: false }, ...items]);
    startWorker(context, queue, { concurrency: 5 });
    const ends = await Promise.all(added.map((job) => endOf(job)));
    assert.deepEqual(ends, ["interrupted", "interrupted", "timed-out", "interrupted"]);
    assert.deepEqual(
      (await read([once, ...added])).map(({ state, attempts }) => `${state} ${attempts}`),
      ["claimed 1", "ready 0", "ready 0", "failed 1", "ready 0"],
    );
  });

  test("a handler that blocks for good after an await is found in its second run", FULL, async (context) => {
    const { queue, read } = fixture(server);
    const added = await queue.enqueueMany(["hang", "block-later"].map((name) => ({ name, ...SHORT })));
    for (const [claim, expected] of [
      [1, ["interrupted", "interrupted"]],
      [2, ["interrupted", "timed-out"]],
    ]) {
      startWorker(context, queue, { concurrency: 2 });
      assert.deepEqual(await Promise.all(added.map((job) => endOf(job, claim))), expected);
    }
    assert.equal((await read(added))[0].attempts, 0);
  });
});
