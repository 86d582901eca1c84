import assert from "node:assert/strict";
import { first, startProxy } from "./proxy.mjs";
import { all, api, eventually, fixture, gate, restartableServer, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

test("a worker rides out a restart of the server", async (context) => {
  const own = await restartableServer(context);
  const { client, queue, worker, warnings } = fixture(own);
  const [started, down] = [gate(), gate()];
  const before = await queue.enqueue("before");
  let calls = 0;
  const working = worker(
    (job) => job.step("work", () => (calls++, started.open(), down.opened.then(() => job.payload))),
    { concurrency: 2 },
  );
  const run = working.run();
  await started.opened;
  await own.stop();
  down.open();
  const during = queue.enqueue("during");
  await eventually(() => warnings.some((line) => line.endsWith("retrying")));
  await own.start();
  assert.deepEqual([await client.result(before), await client.result(await during), calls], ["before", "during", 2]);
  await Promise.all([working.stop(), run]);
});

for (const fault of ["lose", "drop", 503]) {
  test(`claims, steps, spawns and settles apply once after the fault ${fault}`, async (context) => {
    const { queue } = fixture(server);
    await queue.enqueueMany([{ name: "parent" }, {}, {}, {}]);
    const proxy = await startProxy(context, server, first(fault, "claim", "steps", "children", "settle"));
    const ran = [];
    const handler = async (job) => {
      await job.step("work", () => ran.push(job.id));
      if (job.name) await job.spawn("child", [{}]);
    };
    await fixture(proxy, { queue: queue.name }).drain(handler, { concurrency: 2 });
    const jobs = await all(queue.find());
    assert.deepEqual(
      jobs.map(({ state, raw }) => [state, raw.fence]),
      Array(5).fill(["succeeded", 1]),
    );
    assert.equal(ran.length, 5);
  });
}

test("a repeated settle that finds its job claimed again is confirmed", async (context) => {
  const proxy = await startProxy(context, server, first("lose", "settle"));
  const { client, queue, drain, warnings } = fixture(proxy);
  const added = await queue.enqueue(null, { backoff: "none" });
  await drain((job) => (job.attempts === 1 ? assert.fail() : job.fence));
  assert.equal(await client.result(added), 2);
  assert.doesNotMatch(warnings.join("\n"), /cannot confirm|lease/);
});

test("a proxy's error pages end a worker only before it has reached the server", async (context) => {
  const { queue } = fixture(server);
  await queue.enqueue();
  const wrong = await startProxy(context, server, () => 404);
  await assert.rejects(
    fixture(wrong, { queue: queue.name }).drain(() => 1),
    /check the URL/,
  );
  const deploying = await startProxy(context, server, first(404, "settle"));
  assert.equal((await fixture(deploying, { queue: queue.name }).drain(() => 1)).states.succeeded, 1);
});

test("a run until idle gives up after the client's timeout", async (context) => {
  const proxy = await startProxy(context, server, () => "drop");
  const { drain, warnings } = fixture(proxy, { timeout: 100 });
  await assert.rejects(
    drain(() => 1),
    { name: "UnavailableError" },
  );
  assert.match(warnings.join(), /could not sign off/);
});

test("a stopping worker repeats an unanswered claim, and releases its jobs", async (context) => {
  const { client, queue } = fixture(server);
  const added = await queue.enqueue();
  const proxy = await startProxy(context, server, first("hang", "claim"));
  const stop = new AbortController();
  const run = fixture(proxy, { queue: queue.name })
    .worker(() => assert.fail())
    .run({ signal: stop.signal });
  await eventually(() => proxy.sent("claim")[0]?.applied);
  stop.abort();
  await run;
  const { state, attempts, raw } = await client.job(added);
  assert.deepEqual([state, attempts, raw.fence], ["ready", 0, 1]);
});

test("after heartbeats have failed for a whole lease, no step starts without the server's word", async (context) => {
  const { client, queue } = fixture(server);
  const added = await queue.enqueue();
  let cut = false;
  const proxy = await startProxy(context, server, ({ route }) => (cut && route === "heartbeat" ? "drop" : undefined));
  const { drain, warnings } = fixture(proxy, { queue: queue.name });
  let seen;
  const handler = async (job) => {
    cut = true;
    await eventually(() => api(server, "POST", `/queues/${queue.name}/claim`, { robot: "rival" }));
    await eventually(() => warnings.join().includes("a heartbeat failed"));
    // The local estimate of the lease ends a little after the real one.
    await new Promise((resolve) => setTimeout(resolve, 1000));
    const step = job.step("charge", () => assert.fail());
    cut = false;
    seen = await step.catch((error) => error);
    return "stale";
  };
  await drain(handler, { lease: 1000 });
  const { state, raw } = await client.job(added);
  assert.deepEqual([seen.name, state, raw.claimedBy], ["LeaseLostError", "claimed", "rival"]);
  assert.match(warnings.join(), /a heartbeat failed.*lost /);
});

test("a lost response does not change what an enqueue says", async (context) => {
  const { name } = fixture(server).queue;
  const enqueue = async (options) => {
    const proxy = await startProxy(context, server, first("lose", "items"));
    const { created, replaced } = await fixture(proxy, { queue: name }).queue.enqueue(1, { dedupKey: "k", ...options });
    assert.equal(proxy.sent("items").length, 2);
    return [created, replaced];
  };
  assert.deepEqual(await enqueue(), [true, false]);
  assert.deepEqual(await enqueue(), [false, false]);
  assert.deepEqual(await enqueue({ onDuplicate: "replace" }), [false, true]);
});
