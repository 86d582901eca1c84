// Only a job's own behaviour fails it. The jobs here have one attempt.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { describe } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { UnavailableError } from "acta-client";
import { startProxy } from "./proxy.mjs";
import {
  endsOf,
  eventually,
  fixture,
  gate,
  node,
  numbered,
  orchestrator,
  sharedServer,
  start,
  test,
} from "./support.mjs";
import { skippableTimeouts } from "./timeouts.mjs";
import { HOUR_MS } from "./waiting.mjs";

const server = await sharedServer();
const FULL = { full: true };
const LONG = { maxAttempts: 1, attemptTimeout: HOUR_MS };
const SHORT = { maxAttempts: 1, attemptTimeout: 8000 };
const PAST_SHORT_MS = SHORT.attemptTimeout + 500;
const hang = () => new Promise(() => undefined);

/** For a test that moves the clock while others run. */
async function ownServer(context) {
  const own = await start();
  context.after(own.stop);
  return own;
}

/** `announced` gives the process ids that its first handler has printed. */
function startWorker(context, { url }, queue, options = {}) {
  const args = ["test/programs/interrupted.mjs", queue.name, JSON.stringify(options)];
  const running = node(context, args, { ACTA_URL: url });
  const announced = async () => JSON.parse(await eventually(() => running.stdout.split("\n")[0]));
  return Object.assign(running, { announced });
}

function isAlive(pid) {
  try {
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

test("a result that was ready in time survives an outage past the timeout", async (context) => {
  const back = gate();
  const proxy = await startProxy(context, server, ({ route }) => (route === "settle" ? back.opened : undefined));
  const { client, queue, drain } = fixture(proxy);
  const added = await queue.enqueue(null, LONG);
  const run = drain(() => "done", { lease: "2h" });
  await eventually(() => proxy.sent("settle").length > 0);
  await server.skip("3h", []);
  back.open();
  await run;
  assert.equal(await client.result(added), "done");
});

for (const [what, route, call] of [
  ["a step", "steps", (job) => job.step("work", () => 1)],
  ["a call of the client", "signal", (job, client) => client.signal(job, "go")],
]) {
  test(`a timeout after ${what} has waited for the server is an outage`, async (context) => {
    const skip = skippableTimeouts(context);
    const isDown = () => proxy.sent("settle").length === 0;
    const proxy = await startProxy(context, server, (sent) => (sent.route === route && isDown() ? 503 : undefined));
    const { client, queue, drain } = fixture(proxy);
    const added = await queue.enqueue(null, LONG);
    const run = drain((job) => call(job, client));
    await eventually(() => proxy.sent(route).length > 1);
    skip(added, HOUR_MS);
    assert.deepEqual([(await run).states.succeeded, await endsOf(server, added)], [1, ["outage"]]);
  });
}

test(
  "a call that gives up on the server is an outage, but one that gives up on a job is not",
  FULL,
  async (context) => {
    const down = fixture(await startProxy(context, server, () => 503), { timeout: 3000 });
    const { client, queue, drain } = fixture(server);
    const [cut, impatient] = await queue.enqueueMany(numbered(2, LONG));
    await drain(async (job) => {
      if (job.id === impatient.id) await client.result(job, { timeout: 100 });
      else if (job.fence === 1) await down.queue.enqueue();
    });
    assert.deepEqual([await endsOf(server, cut), await endsOf(server, impatient)], [["outage"], ["failed"]]);
  },
);

test("a job that is given back again and again fails in the end, and the test kit shows that", async () => {
  const { client, queue, worker } = fixture(server);
  const added = await queue.enqueue(null, LONG);
  const working = worker(() => Promise.reject(new UnavailableError("no answer")));
  await assert.rejects(server.runDue(working), /no answer/);
  const runs = await server.runDue(working, { recordFailures: true });
  assert.deepEqual(
    runs.map(({ outcome }) => outcome),
    [...Array(19).fill("waiting"), "failed"],
  );
  assert.equal((await client.job(added)).failure.code, "UnavailableError");
});

test("the test kit times out a handler that hangs", async () => {
  const { queue, worker } = fixture(server);
  await queue.enqueue(null, { maxAttempts: 1, attemptTimeout: 1000 });
  await server.runDue(worker(hang), { recordFailures: true });
  const [{ failure }] = await server.assertEnqueued(queue, { state: "failed" });
  assert.equal(failure.code, "timeout");
});

test("a timeout is recorded while its handler still has the slot", async (context) => {
  const [skip, started, settling] = [skippableTimeouts(context), gate(), gate()];
  const proxy = await startProxy(context, server, ({ route }) => (route === "settle" ? settling.open() : undefined));
  const { queue, drain } = fixture(proxy);
  const added = await queue.enqueue(null, LONG);
  const run = drain(() => (started.open(), settling.opened));
  await started.opened;
  skip(added, HOUR_MS);
  await run;
  assert.deepEqual([await endsOf(server, added), proxy.sent("settle")[0].body.claim], [["timed-out"], undefined]);
});

test("pausing a host stops a worker with the default name", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  await drain(({ raw }) => raw.claimedBy);
  assert.equal(await client.result(added), `${hostname()}~${process.pid}`);
  await queue.enqueue();
  await orchestrator(server, "queues", "pause", "--robot", hostname(), "--queue", queue.name);
  assert.equal((await drain(assert.fail)).states.ready, 1);
});

test("a job is still given back if the server refuses the reason", async (context) => {
  const refuses = ({ body }) => body?.settlements?.some(({ reason, facts }) => reason ?? facts) && 400;
  const { client, queue, drain } = fixture(await startProxy(context, server, refuses));
  const added = await queue.enqueue(null, LONG);
  await drain(({ raw }) => {
    if (raw.fence === 1) throw new UnavailableError("the server is away");
    return "done";
  });
  assert.equal(await client.result(added), "done");
});

describe("a worker's process", { concurrency: 3 }, () => {
  for (const [how, isIsolated] of Object.entries({ "without isolation": false, "with isolation": true })) {
    test(`a kill ${how} fails no job of a batch with a timeout`, FULL, async (context) => {
      const own = await ownServer(context);
      const { client, queue } = fixture(own);
      const added = await queue.enqueueMany(numbered(50, { name: "batch", ...LONG }));
      const killed = startWorker(context, own, queue, { isIsolated, lease: "2h" });
      await killed.announced();
      killed.child.kill("SIGKILL");
      await killed.ended;
      await own.skip("3h", []);
      startWorker(context, own, queue, { isIsolated });
      for (const job of added) await client.result(job);
      assert.deepEqual(await endsOf(own, added[0]), ["worker-lost"]);
    });

    test(`a freeze past the timeout ${how} fails no job`, FULL, async (context) => {
      const { client, queue } = fixture(server);
      const added = await queue.enqueue(null, { name: "hang-once", ...SHORT });
      const running = startWorker(context, server, queue, { isIsolated });
      const pids = [running.child.pid, ...(await running.announced())];
      for (const pid of pids) process.kill(pid, "SIGSTOP");
      await delay(PAST_SHORT_MS);
      for (const pid of pids) process.kill(pid, "SIGCONT");
      await client.result(added);
    });

    test(`a step that gets no answer ${how} is an outage`, FULL, async (context) => {
      const proxy = await startProxy(context, server, ({ route }) => (route === "steps" ? "hang" : undefined));
      const { client, queue } = fixture(server);
      const added = await queue.enqueue(null, { name: "step", ...SHORT });
      startWorker(context, proxy, queue, { isIsolated });
      await client.result(added);
      assert.ok((await endsOf(server, added)).includes("outage"));
    });

    test(`a signal for the whole service ${how} releases a job that has often slept`, FULL, async (context) => {
      const own = await ownServer(context);
      const { client, queue } = fixture(own);
      const added = await queue.enqueue(null, { name: "sleeper", ...LONG });
      const running = startWorker(context, own, queue, { isIsolated, lease: "1d" });
      for (let sleeps = 1; sleeps <= 6; sleeps++) {
        await eventually(async () => (await endsOf(own, added)).length === sleeps);
        await own.skip("1h1s", []);
      }
      for (const pid of [running.child.pid, ...(await running.announced())]) process.kill(pid, "SIGTERM");
      await running.ended;
      const { state, attempts, raw } = await client.job(added);
      assert.deepEqual([state, attempts, raw.interruptions], ["ready", 0, { interrupted: 1 }]);
    });

    test(`a worker ${how} ends although its handler and its server hang`, FULL, async (context) => {
      let isSilent = false;
      const proxy = await startProxy(context, server, () => (isSilent ? "hang" : undefined));
      const { queue } = fixture(server);
      const added = await queue.enqueue(null, { name: "hang-once", ...LONG });
      const running = startWorker(context, proxy, queue, { isIsolated, grace: 0, concurrency: 2 });
      await running.announced();
      isSilent = true;
      running.child.kill("SIGTERM");
      await running.ended;
      await eventually(async () => (await endsOf(server, added)).includes("shut-down"));
    });
  }

  test("the only handler times out although it blocks the event loop for ever", FULL, async (context) => {
    const { client, queue } = fixture(server);
    const added = await queue.enqueue(null, { name: "block-later", ...SHORT });
    startWorker(context, server, queue);
    await assert.rejects(client.result(added), ({ job }) => job?.failure.code === "timeout");
  });

  for (const name of ["block-at-once", "block-later"]) {
    test(`${name} times out, and its neighbours succeed`, FULL, async (context) => {
      const { client, queue } = fixture(server);
      const neighbour = { name: "neighbour", ...SHORT };
      const items = [neighbour, { name, payload: PAST_SHORT_MS, ...SHORT }, neighbour];
      const [before, culprit, after] = await queue.enqueueMany(items);
      startWorker(context, server, queue, { concurrency: 3 });
      await assert.rejects(client.result(culprit), ({ job }) => job?.failure.code === "timeout");
      for (const job of [before, after]) await client.result(job);
      assert.equal((await endsOf(server, culprit)).at(-1), "timed-out");
    });
  }

  test("a neighbour that is not retryable does not run again after a blocked event loop", FULL, async (context) => {
    const { client, queue } = fixture(server);
    const neighbour = { name: "neighbour", ...SHORT, retryable: false };
    const [added] = await queue.enqueueMany([neighbour, { name: "block-later", payload: PAST_SHORT_MS, ...SHORT }]);
    startWorker(context, server, queue, { concurrency: 2 });
    await client.result(added).catch(() => {});
    assert.equal((await client.job(added.id)).raw.fence, 1);
  });

  for (const [cause, item] of Object.entries({ "a timeout": SHORT, "the worker's death": LONG })) {
    test(`${cause} ends the detached descendants of an isolated handler`, FULL, async (context) => {
      if (process.platform !== "linux") return context.skip("needs /proc");
      const { queue } = fixture(server);
      await queue.enqueue(null, { name: "browse", ...item });
      const running = startWorker(context, server, queue, { isIsolated: true });
      const pids = await running.announced();
      context.after(() => pids.filter(isAlive).forEach((pid) => process.kill(pid, "SIGKILL")));
      if (item === LONG) running.child.kill("SIGKILL");
      await eventually(() => !pids.some(isAlive));
    });
  }
});
