import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { ActaError, BusinessError, defineJob, SystemError } from "acta-client";
import { frequentHeartbeats } from "./heartbeats.mjs";
import { startProxy } from "./proxy.mjs";
import { aborted, all, api, eventually, fixture, gate, sharedServer, test } from "./support.mjs";
import { skippableTimeouts } from "./timeouts.mjs";

const server = await sharedServer();
const items = (count, options) => Array.from({ length: count }, (_, payload) => ({ payload, ...options }));

test("jobs are settled and claimed in full waves", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue, drain, warnings } = fixture(proxy);
  await queue.enqueueMany(items(100));
  const remainder = await drain((job) => job.payload * 2, { concurrency: 20 });
  assert.deepEqual([remainder.unfinished, remainder.states.succeeded, warnings], [0, 100, []]);
  assert.deepEqual(
    proxy.sent("settle").map(({ body }) => [body.settlements.length, body.claim.count]),
    Array(5).fill([20, 20]),
  );
  assert.ok((await all(queue.find())).every((job) => job.output === job.payload * 2));
});

test("concurrency bounds the handlers, and a stop releases prefetched jobs", async () => {
  const { queue, worker } = fixture(server);
  await queue.enqueueMany(items(8));
  const finish = gate();
  let started = 0;
  const working = worker(() => (started++, finish.opened), { concurrency: 3, prefetch: 2 });
  const run = working.run();
  const count = async (status) => (await all(queue.find({ status }))).length;
  await eventually(async () => started === 3 && (await count("claimed")) === 5);
  await assert.rejects(working.run(), /already running/);
  const stopped = working.stop();
  await eventually(async () => (await count("ready")) === 5);
  finish.open();
  await stopped;
  assert.deepEqual([await run, started, await count("succeeded")], [undefined, 3, 3]);
});

test("a worker claims only the names that it handles", async () => {
  const { client, queue, warnings } = fixture(server);
  await queue.enqueueMany([{ name: "a" }, { name: "b" }]);
  const worker = client.worker(queue).handle("a", () => 1);
  assert.throws(() => worker.handle("a", () => 2), /already a handler/);
  assert.throws(
    () => worker.handle(defineJob({ name: "c", queue: "other" }), () => 2),
    /belongs to transactions\/other/,
  );
  const { unfinished, reason } = await worker.run({ untilIdle: 50 });
  assert.deepEqual([unfinished, reason], [1, "other-names"]);
  assert.match(warnings.join(), /1 unfinished/);
  const { otherQueues } = await client
    .worker(queue.name.replace("plain/", "transactions/"))
    .handle(() => 1)
    .run({ untilIdle: true });
  assert.deepEqual(otherQueues, [queue.name]);
});

test("a run until idle waits for a rate limit", async () => {
  const { queue, drain } = fixture(server);
  await queue.enqueueMany(items(3));
  await api(server, "PUT", `/queues/${queue.name}/limits/slow`, { rate: "1/500ms" });
  assert.equal((await drain(() => 1)).unfinished, 0);
});

test("errors become business or system failures", async () => {
  const { client, queue, drain, warnings } = fixture(server);
  class Declined extends Error {}
  const hostile = new Proxy({}, { get: () => assert.fail(), getPrototypeOf: () => assert.fail() });
  const errors = [
    new BusinessError("negative", { code: "NEGATIVE", details: { amount: -5 } }),
    new Declined("card", { cause: new Error("root") }),
    new SystemError("busy", { code: "429", retryAfter: "1h" }),
    new BusinessError(`\ud800\0${"é".repeat(70_000)}`, { details: new Map() }),
    undefined,
    hostile,
  ];
  const added = await queue.enqueueMany(items(errors.length, { maxAttempts: 2, backoff: "none" }));
  await drain((job) => Promise.reject(errors[job.payload]), { concurrency: 6 });
  const jobs = await Promise.all(added.map((job) => client.job(job)));
  assert.deepEqual(
    jobs.map(({ state, attempts, failure }) => [state, attempts, failure.kind, failure.code]),
    [
      ["failed", 1, "business", "NEGATIVE"],
      ["failed", 2, "system", "Declined"],
      ["scheduled", 1, "system", "429"],
      ["failed", 1, "business", undefined],
      ["failed", 2, "system", "Error"],
      ["failed", 2, "system", "Error"],
    ],
  );
  assert.deepEqual(jobs[0].failure.details, { amount: -5 });
  assert.match(jobs[1].failure.details.traceback, /worker\.test\.mjs[^]*caused by Error: root/);
  assert.match(warnings.join(), /failed: negative/);
});

test("a result or step that cannot be saved is a final failure, even if the handler catches it", async (context) => {
  const proxy = await startProxy(context, server, ({ size, route }) =>
    size > 100_000 && route !== "items" ? 413 : undefined,
  );
  const { queue, drain } = fixture(proxy);
  const circular = {};
  circular.self = circular;
  const values = [new Map(), NaN, circular, "x".repeat(2 ** 20), "refused by the proxy".repeat(10_000)];
  await queue.enqueueMany([...items(5, { name: "result" }), ...items(5, { name: "step" }), { name: "good" }]);
  let charges = 0;
  const charge = (job) => (charges++, values[job.payload]);
  const handlers = {
    result: charge,
    step: (job) => job.step("charge", () => charge(job)).catch(() => "ignored"),
    good: () => 1,
  };
  await drain((job) => handlers[job.name](job), { concurrency: 11 });
  const [good, ...jobs] = await all(queue.find());
  assert.deepEqual([good.state, charges], ["succeeded", 10]);
  for (const { state, failure } of jobs)
    assert.deepEqual([state, failure.kind, failure.code], ["failed", "business", "invalid-outcome"]);
});

test("a job queue's retry does not repeat work whose result could not be saved", async () => {
  const { client, queue, drain } = fixture(server, { kind: "jobs" });
  const cases = [
    ["invalid-outcome", 1, () => new Map()],
    ["ActaError", 1, () => Promise.reject(new BusinessError("as Python fails", { code: "ActaError" }))],
    ["OTHER", 3, () => Promise.reject(new BusinessError("no", { code: "OTHER" }))],
    // A system failure with the same code is an ordinary one.
    ["ActaError", 3, () => Promise.reject(new ActaError("no"))],
  ];
  for (const [code, expected, handler] of cases) {
    const added = await queue.enqueue(null, { maxAttempts: 3, backoff: "none" });
    let calls = 0;
    await drain(() => (calls++, handler()));
    const { state, attempts, failure } = await client.job(added);
    assert.deepEqual([state, attempts, failure.code, calls], ["failed", 3, code, expected]);
  }
});

test("progress and log lines arrive in order, awaited or not", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  await drain(async (job) => {
    await job.start();
    await job.progress("é".repeat(3000));
    const { state, progress } = await client.job(job);
    for (const line of ["one", "two\n", "three"]) void job.log(line);
    return [state, progress.length, job.attempts];
  });
  assert.deepEqual(await client.result(added), ["running", 2048, 1]);
  assert.equal(await client.logs(added), "one\ntwo\nthree\n");
});

test("heartbeats extend the lease and list the worker", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const listed = async () => (await api(server, "GET", `/queues/${queue.name}`)).workers;
  const handler = async (job) => {
    await eventually(
      async () => Date.parse((await client.job(job)).raw.leaseExpiresAt) > Date.parse(job.raw.leaseExpiresAt) + 300,
    );
    return (await listed())[0].version;
  };
  await drain(handler, { lease: 300 });
  assert.match(await client.result(added), /^typescript-/);
});

test("a worker logs nothing before its queue exists, and is listed once it does", async (context) => {
  frequentHeartbeats(context);
  const proxy = await startProxy(context, server);
  const { queue, worker, warnings } = fixture(proxy);
  const early = worker(() => undefined);
  const running = early.run();
  context.after(() => early.stop());
  // The second is sent only after the answer to the first.
  await eventually(() => proxy.sent("heartbeat").length > 1);
  assert.deepEqual(warnings, []);

  // The job is not due, so only an idle worker's heartbeat can list it.
  await queue.enqueue(null, { runAt: "1h" });
  await eventually(async () => (await api(server, "GET", `/queues/${queue.name}`)).workers.length === 1);
  await early.stop();
  await running;
  assert.deepEqual(warnings, []);
});

test("a worker whose queue never existed signs off without a warning", async () => {
  const { drain, warnings } = fixture(server);
  await drain(() => undefined);
  assert.deepEqual(warnings, []);
});

const REACTIONS = {
  "the reason": (job) => aborted(job.signal).then(() => job.check()),
  "an AbortError": (job) => delay(3_600_000, undefined, { signal: job.signal }),
  "an error of its own": (job) => aborted(job.signal).then(() => Promise.reject(new BusinessError("interrupted"))),
};

const INTERRUPTIONS = {
  CancelledError: { interrupt: ({ client, added }) => client.cancel(added), expected: { state: "cancelled" } },
  LeaseLostError: {
    interrupt: ({ client, added }) => client.cancel(added, { force: true }),
    expected: { state: "cancelled" },
  },
  AttemptTimeoutError: {
    options: { attemptTimeout: "1h", maxAttempts: 1 },
    interrupt: ({ added, skip }) => skip(added, 3_600_000),
    expected: { state: "failed", code: "timeout" },
  },
  ShutdownError: { interrupt: ({ working }) => working.stop(), expected: { state: "ready", attempts: 0 } },
};

for (const [reason, { options, interrupt, expected }] of Object.entries(INTERRUPTIONS)) {
  test(`the signal is aborted with ${reason}, whatever the handler then throws`, async (context) => {
    frequentHeartbeats(context);
    const skip = skippableTimeouts(context);
    const check = async (react) => {
      const { client, queue, worker } = fixture(server);
      const added = await queue.enqueue(null, options);
      const started = gate();
      const working = worker((job) => (started.open(job), react(job)), { grace: 0 });
      const run = working.run({ untilIdle: true });
      const job = await started.opened;
      await interrupt({ client, added, working, skip });
      await run;
      const { state, attempts, failure } = await client.job(added);
      assert.equal(job.signal.reason.name, reason);
      for (const [name, value] of Object.entries(expected))
        assert.equal({ state, attempts, code: failure?.code }[name], value);
    };
    await Promise.all(Object.values(REACTIONS).map(check));
  });
}

test("a job that succeeds despite a cancel stays successful", async (context) => {
  frequentHeartbeats(context);
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  await drain((job) =>
    client
      .cancel(job)
      .then(() => aborted(job.signal))
      .then(() => "done"),
  );
  assert.equal(await client.result(added), "done");
});

test("jobs with a timeout are not prefetched", async () => {
  const { queue, drain } = fixture(server);
  await queue.enqueueMany(items(5, { attemptTimeout: "1h" }));
  const handler = () => eventually(async () => (await all(queue.find({ status: "claimed" }))).length === 1);
  assert.equal((await drain(handler, { prefetch: 4 })).states.succeeded, 5);
});

test("prefetched handlers that only compute let the event loop turn", async () => {
  const { queue, drain } = fixture(server);
  await queue.enqueueMany(items(3));
  let turns = 0;
  const compute = () => {
    // The answer to a settle starts the next job after the timers of a turn, but before its immediates.
    void new Promise((resolve) => {
      setImmediate(resolve);
      setTimeout(resolve);
    }).then(() => turns++);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
    return turns;
  };
  await drain(compute, { prefetch: 2 });
  assert.deepEqual(
    (await all(queue.find())).map(({ output }) => output),
    [2, 1, 0],
  );
});

test("a logger that throws does not stop the worker", async (context) => {
  const warn = context.mock.method(console, "warn", () => undefined);
  const { queue, drain } = fixture(server, { logger: { warn: () => assert.fail() } });
  await queue.enqueue();
  assert.equal((await drain(() => Promise.reject(new BusinessError("no")))).states.failed, 1);
  assert.equal(warn.mock.callCount(), 1);
});
