// `acta-client/testing`.

import assert from "node:assert/strict";
import { BusinessError, Client, defineJob, SystemError } from "acta-client";
import { api, BINARY, fixture, node, program, sharedServer, start, temporaryFolder, test } from "./support.mjs";
import { HOUR_MS } from "./waiting.mjs";

const server = await sharedServer();
const hoursBetween = (runs) => runs.slice(1).map(({ at }, index) => Math.round((at - runs[index].at) / HOUR_MS));

async function ownServer(context, options) {
  const own = await start(options);
  context.after(own.stop);
  return own;
}

test("assertEnqueued returns the matching jobs, or lists what was enqueued", async (context) => {
  const { client, assertEnqueued } = await ownServer(context);
  const mail = defineJob({ name: "mail", queue: "plain/mail" });
  await assert.rejects(assertEnqueued(mail), { name: "AssertionError", message: /Nothing was enqueued/ });
  const at = new Date(0);
  const first = await client.enqueue(mail, { to: { name: "Ada", id: 1 }, tags: [1, 2], at }, { key: "k" });
  const second = await client.enqueue(mail, { to: { name: "Bob" } });
  const nameless = await client.queue("jobs/other").enqueue(5);

  const ids = async (...args) => (await assertEnqueued(...args)).map(({ id }) => id);
  assert.deepEqual(await ids("mail", { count: 2, state: "ready" }), [first.id, second.id]);
  assert.deepEqual(await ids(mail, { payload: { to: { name: "Ada" }, at }, key: "k" }), [first.id]);
  assert.deepEqual(await ids(client.queue("jobs/other"), { payload: 5 }), [nameless.id]);
  assert.deepEqual(await ids(mail, { payload: { tags: [1] }, count: 0 }), []);
  await assert.rejects(assertEnqueued(mail, { count: 1 }), /expected 1 job like .*, but found 2/);
  await assert.rejects(assertEnqueued(mail, { to: "Ada" }), /unknown option "to"/);
  await assert.rejects(assertEnqueued("mail", { payload: { to: { name: "Eve" } } }), {
    message: [
      'expected at least 1 job like {"name":"mail","payload":{"to":{"name":"Eve"}}}, but found 0. Enqueued:',
      '  plain/mail mail {"to":{"name":"Ada","id":1},"tags":[1,2],"at":"1970-01-01T00:00:00.000Z"} (ready, key k)',
      '  plain/mail mail {"to":{"name":"Bob"}} (ready)',
      "  jobs/other (no name) 5 (ready)",
    ].join("\n"),
  });
});

test("runDue runs what is due in all workers, with what that adds, and even isolated handlers in this process", async () => {
  const [parents, children] = [fixture(server), fixture(server)];
  const [parent, later] = await parents.queue.enqueueMany([{ name: "parent" }, { runAt: "1h" }]);
  const workers = [
    children.worker(() => process.pid, { isolation: { module: import.meta.url } }),
    parents.worker(async (job) => {
      await job.spawn("one", [{ name: "child" }], { queue: children.queue.name });
      for await (const { output } of (await job.waitForChildren({ step: "all" })).results()) return output;
    }),
  ];
  const runs = await server.runDue(workers);
  assert.deepEqual(
    runs.map(({ name, outcome }) => `${name} ${outcome}`),
    ["parent waiting", "child succeeded", "parent succeeded"],
  );
  assert.deepEqual(
    [await server.client.result(parent), (await server.client.job(later)).state],
    [process.pid, "scheduled"],
  );
});

test("the handler's own error reaches the test, after the failure is recorded", async () => {
  const { client, queue, worker } = fixture(server);
  for (const error of [new RangeError("broken"), new BusinessError("declined")]) {
    const added = await queue.enqueue(null, { maxAttempts: 1 });
    const failing = worker((job) => job.step("work", () => Promise.reject(error)));
    await assert.rejects(server.runDue(failing), (thrown) => thrown === error);
    assert.equal((await client.job(added)).state, "failed");
  }
  await queue.enqueue();
  await assert.rejects(server.runDue(worker(() => new Map())), /the result/);
});

test("recordFailures shows a retry schedule", async () => {
  const { queue, worker } = fixture(server);
  const added = await queue.enqueue(null, { maxAttempts: 4 });
  const failing = worker(({ attempts }) => {
    throw new SystemError(`try ${attempts}`, { retryAfter: attempts * HOUR_MS });
  });
  const runs = await server.skipUntilFinished(added, failing, { recordFailures: true });
  assert.deepEqual(
    runs.map(({ error }) => error.message),
    ["try 1", "try 2", "try 3", "try 4"],
  );
  // The ledger adds a little to each delay at random, which the rounding hides.
  assert.deepEqual(hoursBetween(runs), [1, 2, 3]);
});

test("skipping passes a back-off, a debounce and a rate limit", async () => {
  const { client, queue, worker } = fixture(server);
  const flaky = worker(({ key, attempts, payload }) => (key === "flaky" && attempts === 1 ? assert.fail() : payload));
  const retried = await queue.enqueue(1, { key: "flaky", backoff: { initial: "10h", max: "10h" } });
  await server.skipUntilFinished(retried, flaky, { recordFailures: true });
  assert.equal(await client.result(retried), 1);

  const debounce = { dedupKey: "d", whileLive: true, onDuplicate: "replace", runAt: "2h" };
  const debounced = await queue.enqueue("early", debounce);
  assert.deepEqual(await server.skip("1h", flaky), []);
  await queue.enqueue("late", debounce);
  assert.deepEqual(await server.skip("90m", flaky), []);
  await server.skip("30m", flaky);
  assert.equal((await client.job(debounced)).output, "late");

  await api(server, "PUT", `/queues/${queue.name}/limits/api`, { rate: "1/1h" });
  await queue.enqueueMany([{}, {}, {}]);
  assert.deepEqual(hoursBetween(await server.skip("5h", flaky)), [1, 1]);
});

test("a skip fires every tick of a schedule, in order", async (context) => {
  const own = await ownServer(context);
  const { queue, worker } = fixture(own);
  await queue.schedule("report", { schedule: "@every 6h" });
  const runs = await own.skip(
    "2d",
    worker(() => 1),
  );
  assert.deepEqual(hoursBetween(runs), Array(7).fill(6));
});

test("a skip is as long as sleeps of the same length, however long the handler runs", async () => {
  const { client, queue, worker } = fixture(server);
  const added = await queue.enqueue();
  const before = await server.now();
  const sleeping = worker(async (job) => {
    for (let day = 0; day < 7; day++) await job.sleep("1d", { step: "day" });
  });
  await server.skip("7d", sleeping);
  assert.equal((await client.job(added)).state, "succeeded");
  assert.equal(Math.round(((await server.now()) - before) / HOUR_MS), 7 * 24);
});

test("skipping until a job that never finishes explains why", async () => {
  const { queue, worker } = fixture(server);
  const added = await queue.enqueue();
  const waiting = worker((job) => job.waitForSignal("approved", { step: "approval" }));
  await assert.rejects(server.skipUntilFinished(added, waiting), /nothing due at any time\. It is waiting: .*approved/);
});

test("mistaken arguments are refused, and so is a worker of another server", async () => {
  const { queue, worker } = fixture(server);
  const foreign = new Client({ url: `${server.url}/other` }).worker(queue).handle(() => 1);
  await assert.rejects(server.runDue(foreign), /not to this test server; .*ACTA_URL/);
  await assert.rejects(server.runDue(), /expected a worker/);
  await assert.rejects(server.runDue(server.client.worker(queue)), /no handlers/);
  await assert.rejects(
    server.skip(
      "soon",
      worker(() => 1),
    ),
    /the duration must be/,
  );
});

test("a server on a ledger that exists runs what is due, but cannot skip", async (context) => {
  const root = temporaryFolder(context);
  await (await start({ root })).stop();
  const kept = await start({ root });
  try {
    const { queue, worker } = fixture(kept);
    await queue.enqueue();
    assert.equal((await kept.runDue(worker(() => 1))).length, 1);
    await assert.rejects(kept.skip("1h", []), /has no test clock.*refused --test-clock: ./s);
  } finally {
    await kept.stop();
  }
});

test("a handler that hangs keeps no process alive once the server has stopped", async (context) => {
  const source = `
    import { startServer } from "acta-client/testing";
    const { client, runDue, stop } = await startServer();
    await client.queue("mail").enqueue();
    void runDue(client.worker("mail").handle((job) => stop().then(() => job.log("late")))).catch(() => undefined);`;
  const running = program(context, source, { ACTA_ORCHESTRATOR: BINARY });
  assert.deepEqual(await running.ended, [0, null], running.stderr);
});

test("the kit and a running worker ignore the fake timers of node:test", async (context) => {
  context.mock.timers.enable();
  const own = await ownServer(context);
  const { client, queue, worker, drain } = fixture(own);
  const sleeper = await queue.enqueue();
  const handler = (job) => Promise.all([job.sleep("30d", { step: "month" }), job.step("time", () => Date.now())]);
  await drain(handler);
  context.mock.timers.runAll();
  await own.skipUntilFinished(sleeper, worker(handler));
  assert.deepEqual(await client.result(sleeper), [null, 0]);
});

test("they also ignore those of vitest", { full: true }, async (context) => {
  const vitest = node(context, ["node_modules/vitest/vitest.mjs", "run", "--dir", "test/vitest", "--no-cache"], {
    ACTA_ORCHESTRATOR: BINARY,
    NO_COLOR: "1",
  });
  assert.deepEqual(await vitest.ended, [0, null], vitest.stdout + vitest.stderr);
  assert.match(vitest.stdout, /Tests +3 passed/);
});
