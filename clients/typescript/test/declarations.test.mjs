// Limits and a queue's settings that code declares.

import assert from "node:assert/strict";
import { join } from "node:path";
import {
  api,
  BINARY,
  fixture,
  numbered,
  orchestrator,
  sharedServer,
  start,
  temporaryFolder,
  test,
  unique,
} from "./support.mjs";

const server = await sharedServer();
const MODEL = { rate: "2/1s", burst: 3, windows: ["10000/1d"], by: "/customer", stepsOnly: true };

const idle = () => undefined;
const limitsOf = async (name) => (await api(server, "GET", `/queues/${name}/limits`)).items;
const settingsOf = async (name) => (await api(server, "GET", `/queues/${name}`)).settings;

test("a worker's declarations create the queue, and a restart changes nothing", async () => {
  const { client, queue, worker, warnings } = fixture(server, { kind: "jobs" });
  const run = () =>
    worker((job) => job.step("llm", idle, { limit: "model", cost: 2 }))
      .configure({ retention: "1d", maxAttempts: 7 })
      .configure({ retention: "7d", maxAttempts: undefined, attemptTimeout: 90_000, backoff: "5s" })
      .limit("model", { rate: "1/1h" })
      .limit("model", MODEL)
      .limit("model", { partition: "big", rate: "9/1s" })
      .run({ untilIdle: true });
  await run();
  const { retention, maxAttempts, timeout, backoff } = await settingsOf(queue.name);
  assert.deepEqual([retention, maxAttempts, timeout, backoff], ["7d", 7, "90s", { initial: "5s", max: "5s" }]);
  const [{ rate, burst, windows, by, partitions }] = await limitsOf(queue.name);
  assert.deepEqual(
    [rate, burst, windows, by, partitions],
    ["2/1s", 3, ["10000/1d"], "/customer", { big: { rate: "9/1s" } }],
  );

  const added = await queue.enqueue({ customer: "acme" });
  const state = async () => [await settingsOf(queue.name), await api(server, "GET", "/audit")];
  const before = await state();
  await run();
  assert.deepEqual(await state(), before);
  assert.deepEqual([(await client.job(added)).state, warnings], ["succeeded", []]);
});

test("a limit holds from the first claim on, and a restart keeps its count", async () => {
  const { queue, worker } = fixture(server);
  await queue.enqueueMany(numbered(3));
  const ran = [];
  const declaring = worker((job) => void ran.push(job.payload), { concurrency: 3 });
  declaring.limit("daily", { windows: ["2/1d"] });
  for (let run = 0; run < 2; run++) await declaring.run({ untilIdle: true, waitForLimits: false });
  assert.deepEqual(ran, [0, 1]);
});

test("the direct calls change only what they are given", async () => {
  const { queue, warnings } = fixture(server);
  await queue.removeLimit("model");
  await queue.configure({ retention: "7d", maxAttempts: 7, uniqueKeys: true });
  await queue.configure({ maxAttempts: null, retention: undefined });
  const { retention, maxAttempts, uniqueKeys } = await settingsOf(queue.name);
  assert.deepEqual([retention, maxAttempts, uniqueKeys], ["7d", undefined, true]);

  const others = [`plain/${unique()}`, unique()];
  await queue.setLimit("model", { concurrency: 2, job: "chat", sharedWith: others });
  for (const name of [queue.name, others[0], `transactions/${others[1]}`])
    assert.deepEqual(
      (await limitsOf(name)).map(({ concurrency, job }) => [concurrency, job]),
      [[2, "chat"]],
    );
  for (let time = 0; time < 2; time++) await queue.removeLimit("model");
  assert.deepEqual(await limitsOf(queue.name), []);
  assert.match(warnings.splice(0).join(), /did not exist, and was created/);

  await queue.enqueue({ tenant: "acme" }, { key: "one" });
  await queue.setLimit("model", MODEL);
  assert.match(warnings.join(), /^the limit model of .*\/customer matches no value/);
});

test("a declaration is checked at once, and a refused one stops the worker before its first claim", async () => {
  const { client, queue, worker } = fixture(server);
  for (const [declare, message] of [
    [(each) => each.limit("model"), /options of limit/],
    [(each) => each.limit("a b", { rate: "1/1s" }), /a limit's name/],
    [(each) => each.limit("model", { ...MODEL, window: "1/1d" }), /unknown option "window"/],
    [(each) => each.limit("model", { ...MODEL, windows: "1/1d" }), /windows must be an array/],
    [(each) => each.limit("model", { ...MODEL, concurrency: NaN }), /concurrency must be an integer/],
    [(each) => each.configure({ maxBacklog: NaN }), /maxBacklog/],
    [(each) => each.configure({ retention: "a week" }), /retention must be/],
    [(each) => each.configure({ timeout: "1m" }), /unknown option "timeout"/],
    [() => client.worker([queue, "other"]).limit("model", MODEL), /give the limit model the option queue/],
  ])
    assert.throws(() => declare(worker(idle)), { name: "ValidationError", message });

  const job = await queue.enqueue();
  const refused = [worker(idle).limit("wrong", { rate: "often" }), worker(idle).configure({ breaker: 1 })];
  await assert.rejects(refused[0].run(), /ApiError: the limit wrong could not be stored/);
  await assert.rejects(refused[1].run(), /ApiError: the settings of .* could not be stored/);
  assert.equal((await client.job(job)).attempts, 0);
});

test("declaring needs the right operate", async (context) => {
  const closed = await start();
  context.after(closed.stop);
  const runWith = async (...rights) => {
    const grants = rights.flatMap((right) => ["--grant", `${right}=plain/mail`]);
    const token = await orchestrator(closed, "tokens", "create", rights.join("-"), ...grants);
    const declaring = fixture(closed, { token, queue: "plain/mail" }).worker(idle);
    return declaring.limit("model", MODEL).configure({ retention: "7d" }).run({ untilIdle: true });
  };
  await assert.rejects(runWith("consume"), { code: "forbidden", message: /^the limit model could not be stored/ });
  await runWith("consume", "operate");
});

test("a private server takes declarations", async (context) => {
  process.env.ACTA_ORCHESTRATOR = BINARY;
  const { client, queue, worker } = fixture({ url: `sqlite:${join(temporaryFolder(context), "ledger.db")}` });
  const declaring = worker((job) => job.step("llm", () => job.maxAttempts, { limit: "model" }));
  await declaring.configure({ maxAttempts: 7 }).limit("model", MODEL).run({ untilIdle: true });
  const added = await queue.enqueue({ customer: "acme" });
  await declaring.run({ untilIdle: true });
  assert.equal(await client.result(added), 7);
});
