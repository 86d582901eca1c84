import assert from "node:assert/strict";
import { ApiError, BusinessError, Client, defineJob, JobFailedError, ValidationError } from "acta-client";
import * as valibot from "valibot";
import { z } from "zod";
import { all, api, eventually, fixture, sharedServer, test, unique } from "./support.mjs";

const server = await sharedServer();

test("every option reaches the ledger", async () => {
  const { client, queue } = fixture(server);
  const first = await queue.enqueue();
  const [runAt, expiresAt, scheduledAt] = [
    new Date("2090-01-01T00:00:00Z"),
    "2091-01-01T00:00:00.000Z",
    new Date(1000),
  ];
  const same = { name: "mail", key: "k", lane: "l", priority: 7, maxAttempts: 2, retryable: false, always: true };
  const others = {
    unique: true,
    whileLive: true,
    lease: 90_000,
    attemptTimeout: "5m",
    backoff: { initial: 10, max: "1s" },
  };
  const job = await client.job(
    await queue.enqueue({ a: 1 }, { ...same, ...others, runAt, expiresAt, scheduledAt, after: first }),
  );
  for (const [name, value] of Object.entries({ ...same, dedupKey: "k", timeout: "5m", expiresAt }))
    assert.equal(job.raw[name], value);
  assert.deepEqual([job.payload, job.runAt, job.scheduledAt, job.after], [{ a: 1 }, runAt, scheduledAt, [first.id]]);
});

test("a bare name is a transaction queue, and jobs name their queue", async () => {
  const name = unique();
  const cases = { [name]: "transactions", [`queues/${name}`]: "jobs", [`plain/${name}`]: "plain" };
  for (const [given, kind] of Object.entries(cases)) {
    const { client, queue, drain } = fixture(server, { queue: given });
    const job = await queue.enqueue();
    const seen = [queue.name, (await client.job(job)).queue];
    await drain(async () => void seen.push((await client.job(job)).queue));
    const done = await client.job(job);
    assert.deepEqual([...seen, done.queue], Array(4).fill(`${kind}/${name}`));
    assert.equal(done.state, "succeeded");
  }
  assert.throws(() => server.client.queue("job/mail"), /write jobs\/NAME/);
});

test("duplicates, debouncing and idempotency keys", async () => {
  const { queue } = fixture(server);
  const { id } = await queue.enqueue(1, { dedupKey: "k" });
  assert.deepEqual(await queue.enqueue(2, { dedupKey: "k" }), {
    id,
    created: false,
    payloadDiffers: true,
    replaced: false,
  });
  assert.equal((await queue.enqueue(3, { dedupKey: "k", onDuplicate: "replace" })).replaced, true);
  const repeat = async () =>
    (await queue.enqueueMany([{ runAt: "1h" }, {}], { idempotencyKey: "für (1)" })).map((job) => job.id);
  assert.deepEqual(await repeat(), await repeat());
  assert.deepEqual(await queue.enqueueMany([]), []);
});

test("find pages, filters, and matches nothing for an empty filter", async () => {
  const { queue } = fixture(server);
  await queue.enqueueMany(Array.from({ length: 205 }, (_, index) => ({ payload: index, key: `a+b &${index}` })));
  const payloads = async (filter) => (await all(queue.find(filter))).map((job) => job.payload);
  assert.deepEqual(
    await payloads({ since: "1h" }),
    Array.from({ length: 205 }, (_, index) => 204 - index),
  );
  assert.deepEqual(await payloads({ key: "a+b &7", status: "ready" }), [7]);
  for (const filter of [{ key: "" }, { lane: "" }, { name: "" }, { key: " " }, { lane: " " }, { until: "1h" }]) {
    assert.deepEqual(await payloads(filter), []);
  }
  await assert.rejects(payloads({ key: null }), ValidationError);
});

test("cancel, restart and result", async () => {
  const { client, queue, drain } = fixture(server);
  const job = await queue.enqueue();
  await assert.rejects(client.result(job, { timeout: 50 }), { name: "TimeoutError" });
  await client.cancel(job, { reason: "mistake" });
  await assert.rejects(
    client.result(job),
    (error) => error instanceof JobFailedError && error.job.state === "cancelled",
  );
  await client.restart(job.id, { keepSteps: true });
  await drain(() => undefined);
  assert.equal(await client.result(job, { timeout: "30d" }), null);
  await assert.rejects(client.job("absent"), (error) => error instanceof ApiError && error.code === "not-found");
  for (const id of ["", "..", "bulk", "a/b", undefined]) await assert.rejects(client.cancel(id), ValidationError);
});

test("a workflow can be read and retried", async () => {
  const { client, queue, drain } = fixture(server);
  const [build, release] = await queue.enqueueMany([{ ref: "build", key: "build" }, { after: ["build"] }]);
  await drain(() => Promise.reject(new BusinessError("no space")));
  const [dependency] = await all(client.dependencies(release));
  assert.deepEqual([dependency.id, dependency.status, dependency.failure.message], [build.id, "failed", "no space"]);
  assert.deepEqual((await client.graph(build)).edges, [{ from: build.id, to: release.id, child: false }]);
  assert.deepEqual(await client.retry(build), { changed: 2, refused: 0, refusals: [] });
  await drain(async (job) => job.key ?? (await all(job.dependencies())).map(({ output }) => output));
  assert.deepEqual(await client.result(release), ["build"]);
});

test("unknown options are refused", async () => {
  const { client, queue } = fixture(server);
  const job = defineJob({ name: "a", queue: queue.name });
  const odd = { delay: 5 };
  const calls = [
    () => new Client(odd),
    () => defineJob({ name: "a", queue: "q", ...odd }),
    () => defineJob({ name: "a", queue: "q", defaults: { timeout: "5m" } }),
    () => new BusinessError("x", odd),
    () => client.worker("q", odd),
    () => client.worker("q").run(odd),
    () => queue.enqueue(1, odd),
    () => queue.enqueue(1, { payload: 2 }),
    () => queue.enqueue(1, { backoff: odd }),
    () => queue.enqueueMany([{ timeout: "5m" }]),
    () => queue.enqueueMany([{}], { lane: "l" }),
    () => client.enqueue(job, 1, { name: "b" }),
    () => queue.schedule("s", { schedule: "@daily", ...odd }),
    () => queue.unschedule("s", odd),
    () => client.signal("id", "name", 1, odd),
    () => client.schedules(odd),
    () => all(queue.find(odd)),
    () => all(client.children("id", odd)),
    ...["job", "result", "logs", "cancel", "restart", "retry", "graph", "childCounts"].map(
      (name) => () => client[name]("id", odd),
    ),
  ];
  for (const call of calls) await assert.rejects(async () => call(), /ValidationError: unknown option/, String(call));
});

const SCHEMAS = {
  zod: z.object({ cents: z.number().transform((euros) => euros * 100) }),
  valibot: valibot.object({
    cents: valibot.pipe(
      valibot.number(),
      valibot.transform((euros) => euros * 100),
    ),
  }),
  "asynchronous zod": z.object({ cents: z.number().transform(async (euros) => euros * 100) }),
};

for (const [library, schema] of Object.entries(SCHEMAS)) {
  test(`${library} validates at enqueue and before the handler, and transforms once`, async () => {
    const { client, queue } = fixture(server);
    const charge = defineJob({ name: "charge", queue: queue.name, schema, defaults: { maxAttempts: 4, lane: "a" } });
    const refusal = await client
      .enqueueMany(charge, [{ payload: { cents: 1 } }, { payload: { cents: "1" } }])
      .catch((error) => error);
    assert.match(refusal.message, /^items\[1\]\.payload of charge is invalid: cents: /);
    assert.equal(refusal.issues[0].path, "cents");

    const good = await client.enqueue(charge, { cents: 2 }, { lane: "b", maxAttempts: undefined });
    const bad = await queue.enqueue({ cents: "two" }, { name: "charge" });
    await client
      .worker(charge.queue)
      .handle(charge, (job) => job.payload.cents)
      .run({ untilIdle: true });
    const { payload, output, lane, maxAttempts } = await client.job(charge.ref(good.id));
    assert.deepEqual([payload, output, lane, maxAttempts], [{ cents: 2 }, 200, "b", 4]);
    const { state, failure } = await client.job(bad);
    assert.deepEqual([state, failure.kind, failure.code], ["failed", "business", "invalid-payload"]);
    assert.equal((await all(queue.find())).length, 2);
  });
}

test("a payload that would not survive JSON is refused at enqueue", async () => {
  const { client, queue } = fixture(server);
  const define = (schema) => defineJob({ name: "a", queue: queue.name, schema });
  await assert.rejects(client.enqueue(define(z.date()), new Date()), ValidationError);
  await client.enqueue(define(z.coerce.date()), new Date());
});

test("large integers survive payloads, steps, signals and outputs", async () => {
  const { client, queue, drain } = fixture(server);
  const [foreign] = (
    await api(server, "POST", `/queues/${queue.name}/items`, '{"items":[{"payload":9007199254740993}]}')
  ).items;
  await client.signal(foreign, "go", -(2n ** 70n));
  await drain(async (job) => [
    job.payload,
    await job.step("next", () => job.payload + 2n),
    await job.waitForSignal("go", { step: "go" }),
  ]);
  assert.deepEqual(await client.result(foreign), [9007199254740993n, 9007199254740995n, -(2n ** 70n)]);
  const own = await queue.enqueue({ id: 2n ** 63n });
  assert.match(await (await fetch(`${server.url}/jobs/${own.id}`)).text(), /"payload":\{"id":9223372036854775808\}/);
});

test("a schedule is declared, fires and is removed", async () => {
  const { client, queue } = fixture(server);
  const name = unique("s");
  const defaults = { maxAttempts: 2, attemptTimeout: "1m" };
  const report = defineJob({ name: "report", queue: queue.name, schema: z.object({ days: z.number() }), defaults });
  await assert.rejects(client.schedule(report, name, { schedule: "@daily", payload: {} }), ValidationError);
  await assert.rejects(queue.schedule(name, { schedule: "sometimes" }), { name: "ApiError", code: "invalid" });

  const declare = () => client.schedule(report, name, { schedule: "@every 1s", overlap: "skip", payload: { days: 7 } });
  await declare();
  const schedule = await declare();
  assert.deepEqual([schedule.name, schedule.queue, schedule.overlap], [name, queue.name, "skip"]);
  assert.ok(schedule.next[0] instanceof Date);
  const listed = async () => (await client.schedules()).filter((each) => each.queue === queue.name);
  const job = await client.job(await eventually(async () => (await listed())[0].lastJob));
  assert.deepEqual([job.name, job.payload, job.maxAttempts, job.raw.timeout], ["report", { days: 7 }, 2, "1m"]);
  assert.ok(job.scheduledAt);

  await client.unschedule(report, name);
  await queue.unschedule(name);
  assert.deepEqual(await listed(), []);
});

test("a queue's schedule takes a time zone and a job name", async () => {
  const { queue } = fixture(server, { kind: "jobs" });
  const options = { schedule: "30 6 * * MON-FRI", timezone: "Europe/Berlin", missed: "once", job: "other" };
  const schedule = await queue.schedule(unique("s"), options);
  assert.deepEqual([schedule.queue, schedule.timezone, schedule.missed], [queue.name, "Europe/Berlin", "once"]);
});

test("a schedule takes holidays and a business day", async () => {
  const { queue } = fixture(server);
  const [name, holidays] = [unique("s"), ["12-31", "2027-03-26"]];
  const schedule = await queue.schedule(name, { schedule: "0 6 * 12 0-6", holidays, businessDay: "last" });
  assert.deepEqual([schedule.holidays, schedule.businessDay], [holidays, "last"]);
  const days = schedule.next.map((tick) => tick.toISOString().slice(5, 10));
  assert.deepEqual(days, ["12-30", "12-30", "12-30"]);
  const plain = await queue.schedule(name, { schedule: "@yearly", holidays: [] });
  assert.deepEqual([plain.holidays, plain.businessDay], [[], undefined]);
  await assert.rejects(queue.schedule(name, { schedule: "@daily", holidays: ["25.12."] }), { code: "invalid" });
});
