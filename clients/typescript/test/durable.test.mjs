import assert from "node:assert/strict";
import { BusinessError, defineJob, Suspension } from "acta-client";
import { z } from "zod";
import { startProxy } from "./proxy.mjs";
import { all, api, eventually, fixture, gate, program, sharedServer, test, unique } from "./support.mjs";
import { HOUR_MS, inHours } from "./waiting.mjs";

const server = await sharedServer();
const stepsOf = async (job) => (await api(server, "GET", `/jobs/${job.id}/steps`)).items;

test("a step runs once, and returns its value as it was saved", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, { backoff: "none" });
  const seen = [];
  let calls = 0;
  await drain(async (job) => {
    seen.push(await job.step("date", () => (calls++, new Date(0))), await job.step("nothing", () => void calls++));
    if (job.attempts === 1) throw new Error("again");
    await assert.rejects(job.step("flaky", () => assert.fail()));
    return [await job.step("flaky", () => 1), await job.step("flaky", () => 2)];
  });
  assert.deepEqual([calls, seen], [2, ["1970-01-01T00:00:00.000Z", null, "1970-01-01T00:00:00.000Z", null]]);
  assert.deepEqual(await client.result(added), [1, 2]);
});

test("a step that Python saved as awaited is not run again", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const { items } = await api(server, "POST", `/queues/${queue.name}/claim`, { robot: "python" });
  const holder = { robot: "python", fence: items[0].fence };
  const value = { "acta.type": "decimal", value: "1.50" };
  await api(server, "POST", `/jobs/${added.id}/steps`, { ...holder, name: "acta.await:price", value });
  const settlements = [{ id: added.id, fence: holder.fence, outcome: "release" }];
  await api(server, "POST", `/queues/${queue.name}/settle`, { robot: "python", settlements });
  await drain((job) => job.step("price", () => "again"));
  assert.deepEqual(await client.result(added), value);
});

test("a concurrent step is saved although another has failed the handler", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, { backoff: "none" });
  const failed = gate();
  let charges = 0;
  const charge = () => failed.opened.then(() => client.job(added)).then(() => ++charges);
  await drain((job) => {
    const steps = [job.step("charge", charge), job.step("mail", () => (job.attempts === 1 ? assert.fail() : "sent"))];
    return Promise.all(steps).finally(failed.open);
  });
  assert.deepEqual([await client.result(added), charges], [[1, "sent"], 1]);
});

test("sleeps and waits use the steps of the other clients, and no attempts", async () => {
  const { client, queue, worker, reaches } = fixture(server);
  const added = await queue.enqueue();
  const working = worker(async (job) => {
    await Promise.all([job.sleep(HOUR_MS, { step: "short" }), job.sleep("2h", { step: "long" })]);
    const late = await job.waitForSignal("late", { step: "late", timeout: HOUR_MS });
    await job.spawn("none", [{ name: "child" }], { queue: unique(), detached: true });
    await job.waitForChildren({ step: "all" });
    return [late === undefined, await job.waitForSignal("paid", { step: "paid" }), job.attempts];
  });
  const run = working.run();
  for (const state of ["scheduled", "waiting"]) {
    await reaches(added, state);
    await api(server, "POST", "/test/clock", { to: await inHours(server, 3) });
  }
  await eventually(async () => (await stepsOf(added)).some(({ name }) => name === "acta.wait:until:1:paid:paid"));
  await reaches(added, "waiting");
  await client.signal(added, "paid", { cents: 5 });
  assert.deepEqual(await client.result(added), [true, { cents: 5 }, 1]);
  const names = (await stepsOf(added)).map(({ name }) => name).sort();
  assert.deepEqual(names, [
    "acta.spawn:none",
    "acta.wait:children:1:all",
    "acta.wait:end:1:late:late",
    "acta.wait:end:1:paid:paid",
    "acta.wait:seen:0",
    "acta.wait:sleep:1:long",
    "acta.wait:sleep:1:short",
    "acta.wait:until:1:late:late",
    "acta.wait:until:1:paid:paid",
    "wait:1",
    "wait:2",
  ]);
  await Promise.all([working.stop(), run]);
});

test("a job resumes from steps that another client has saved", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const claim = { robot: "python", fence: 1 };
  await api(server, "POST", `/queues/${queue.name}/claim`, { robot: "python" });
  await api(server, "POST", `/jobs/${added.id}/steps`, {
    ...claim,
    name: "sleep:1",
    value: "2020-01-01T00:00:00.000+00:00",
  });
  await api(server, "POST", `/jobs/${added.id}/steps`, { ...claim, name: "total", value: 7 });
  await api(server, "POST", `/queues/${queue.name}/settle`, {
    robot: "python",
    settlements: [{ id: added.id, fence: 1, outcome: "release" }],
  });
  await drain((job) => job.sleep("1h", { step: "rest" }).then(() => job.step("total", () => 0)));
  assert.equal(await client.result(added), 7);
});

const WAITS = {
  sleep: [(job) => job.sleep("1h", { step: "rest" }), "scheduled"],
  waitForSignal: [(job) => job.waitForSignal("go", { step: "go" }), "waiting"],
  waitForChildren: [
    (job) => job.spawn("all", [{}], { queue: unique() }).then(() => job.waitForChildren({ step: "all" })),
    "waiting",
  ],
};

for (const [name, [wait, state]] of Object.entries(WAITS)) {
  test(`no catch turns ${name} into a success or a failure`, async () => {
    const { queue, drain } = fixture(server);
    const effects = [];
    const handlers = [
      (job) => wait(job).catch((error) => effects.push(error instanceof Suspension)),
      (job) => wait(job).catch(() => Promise.reject(new BusinessError("wrapped"))),
      (job) => wait(job).catch(() => job.step("refund", () => effects.push("refund"))),
      async (job) => {
        for (;;) await wait(job).catch(() => job.sleep(1, { step: "rest" }));
      },
    ];
    await queue.enqueueMany(handlers.map((_, payload) => ({ payload })));
    await drain((job) => handlers[job.payload](job), { concurrency: 4 });
    for (const job of await all(queue.find()))
      assert.deepEqual([job.state, job.attempts, job.failure], [state, 0, undefined]);
    assert.deepEqual(effects, [true]);
  });
}

test("a step that starts together with a wait runs first, and a forgotten await still waits", async () => {
  const { queue, drain } = fixture(server);
  await queue.enqueueMany([{ key: "together" }, {}]);
  let asked = 0;
  const together = (job) =>
    Promise.all([job.waitForSignal("approved", { step: "approved" }), job.step("ask", () => ++asked)]);
  const { states } = await drain((job) =>
    job.key ? together(job) : void job.waitForSignal("approved", { step: "approved" }),
  );
  assert.deepEqual([states.waiting, asked], [2, 1]);
});

test("the steps of other branches run before a wait, and their failure is not lost in it", async () => {
  const { client, queue, drain } = fixture(server);
  const [good, bad] = await queue.enqueueMany([{}, { key: "bad" }]);
  await drain((job) => {
    const ask = async () => {
      await job.step("draft", () => client.job(job));
      await job.step("send", () => (job.key ? Promise.reject(new BusinessError("no address")) : "sent"));
    };
    return Promise.all([job.waitForSignal("approved", { step: "approved" }), ask()]);
  });
  const names = (await stepsOf(good)).map(({ name }) => name).sort();
  assert.deepEqual(
    [(await client.job(good)).state, names],
    ["waiting", ["acta.wait:lost:signal:1:approved:approved", "acta.wait:until:1:approved:approved", "draft", "send"]],
  );
  await assert.rejects(client.result(bad), /no address/);
});

test("a wait inside a step is refused", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, { maxAttempts: 1 });
  await drain((job) => job.step("outer", () => client.job(job).then(() => job.sleep("1h", { step: "rest" }))));
  await assert.rejects(client.result(added), /cannot be inside a step/);
});

test("a parent spawns typed children, and each wait covers those before it", async () => {
  const { client, queue } = fixture(server);
  const square = defineJob({ name: "square", queue: queue.name, schema: z.number() });
  const parent = await queue.enqueue(null, { name: "sum" });
  const worker = client.worker(queue, { concurrency: 4 });
  worker.handle(square, ({ payload }) => (payload < 0 ? Promise.reject(new BusinessError("negative")) : payload ** 2));
  worker.handle("sum", async (job) => {
    await assert.rejects(job.spawn("invalid", square, [{ payload: "1" }]), { name: "ValidationError" });
    await Promise.all([job.spawn("one", square, [{ payload: 2 }, { payload: -1 }]), job.spawn("two", square, [])]);
    const early = await job.waitForChildren({ step: "all" });
    void job.spawn("three", [{ name: "square", payload: 3 }]);
    const late = await job.waitForChildren({ step: "all" });
    const outputs = async (children) =>
      (await all(children.results({ status: "succeeded" }))).map(({ output }) => output);
    return [early.counts.total, await outputs(early), late.counts.failed, await outputs(late)];
  });
  await worker.run({ untilIdle: true });
  assert.deepEqual(await client.result(parent), [2, [4], 1, [4, 9]]);
  assert.deepEqual(await client.childCounts(parent), {
    unfinished: 0,
    succeeded: 2,
    failed: 1,
    cancelled: 0,
    missing: 0,
    total: 3,
  });
  assert.deepEqual(
    (await all(client.children(parent, { status: "failed" }))).map(({ payload }) => payload),
    [-1],
  );
});

test("a job cannot be used after its handler has ended", async () => {
  const { queue, drain } = fixture(server);
  await queue.enqueue();
  let kept;
  await drain((job) => void (kept = job));
  await assert.rejects(
    kept.step("late", () => assert.fail()),
    /the step "late" was called after the handler of .* had returned, so an `await` is missing/,
  );
});

test("a step that nothing awaits fails its job but not the process, and a race's loser fails neither", async (context) => {
  const { queue, read } = fixture(server);
  const added = await queue.enqueueMany([{ payload: "forEach" }, { payload: "race" }]);
  const source = `
    import { Client } from "acta-client";
    const worker = new Client().worker(process.env.QUEUE).handle(async (job) => {
      const pay = async (name) => {
        await job.step("get " + name, () => 1);
        await job.step("pay " + name, () => 1);
      };
      if (job.payload === "forEach") ["ann", "bob"].forEach(pay);
      else await Promise.race([pay("ann"), "won"]);
    });
    await worker.run({ untilIdle: true });
    console.log(process.listenerCount("unhandledRejection"));`;
  const running = program(context, source, { ACTA_URL: server.url, QUEUE: queue.name });
  assert.deepEqual([await running.ended, running.stdout], [[0, null], "0\n"], running.stderr);
  const [forgotten, raced] = await read(added);
  assert.deepEqual(
    [forgotten.state, forgotten.attempts, forgotten.failure.code, raced.state],
    ["failed", 1, "not-awaited", "succeeded"],
  );
  assert.match(forgotten.failure.message, /the step "pay ann" was called after.*`await` is missing/);
});

test("another unhandled rejection beside such a step still ends the process", async (context) => {
  const { queue } = fixture(server);
  await queue.enqueue();
  const source = `
    import { Client } from "acta-client";
    const worker = new Client().worker(process.env.QUEUE).handle((job) => {
      const late = () => job.step("late", () => 1).catch(() => Promise.reject(new Error("unrelated")));
      void job.step("first", () => 1).then(late);
    });
    await worker.run({ untilIdle: true });`;
  const running = program(context, source, { ACTA_URL: server.url, QUEUE: queue.name });
  assert.deepEqual(await running.ended, [1, null]);
  assert.match(running.stderr, /Error: unrelated/);
});

test("a step records when its function ran, in its one request", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue, drain } = fixture(proxy);
  const added = await queue.enqueue();
  const times = [];
  const work = async () => {
    times.push(await server.now());
    await eventually(async () => (await server.now()) - times[0] > 200);
  };
  await drain((job) => job.step("slow", work));
  const [{ fence, startedAt, endedAt }] = await stepsOf(added);
  assert.deepEqual([fence, proxy.sent("steps").length], [1, 1]);
  assert.ok(Date.parse(startedAt) <= times[0] && Date.parse(endedAt) - Date.parse(startedAt) > 100);
});
