// Schedules that a worker declares.

import assert from "node:assert/strict";
import { ApiError, defineJob, ValidationError } from "acta-client";
import { z } from "zod";
import { eventually, fixture, restartableServer, sharedServer, start, test } from "./support.mjs";

const server = await sharedServer();
const DAILY = { schedule: "@daily" };

const schedulesOf = async (client, queue) => (await client.schedules()).filter((each) => each.queue === queue.name);

test("a worker declares its schedules while the ledger is away, and stores them when it is back", async (context) => {
  const own = await restartableServer(context);
  await own.stop();
  const { client, queue, worker, warnings } = fixture(own);
  const report = defineJob({ name: "report", queue: queue.name, schema: z.object({ days: z.number() }) });
  const declaring = worker(() => undefined)
    .schedule(report, "weekly", { schedule: "@hourly", payload: { days: 1 } })
    .schedule(report, "weekly", { schedule: "@weekly", payload: { days: 7 } })
    .schedule("clean", DAILY);
  assert.deepEqual(warnings, []);
  const running = declaring.run({ untilIdle: true });
  assert.throws(() => declaring.schedule("late", DAILY), /declare schedules before run/);
  await eventually(() => warnings.length > 0);
  await own.start();
  await running;
  const stored = (await schedulesOf(client, queue)).map(({ name, schedule }) => `${name} ${schedule}`);
  assert.deepEqual(stored.sort(), ["clean @daily", "weekly @weekly"]);
});

test("a declaration is checked at once", () => {
  const { client, queue, worker } = fixture(server);
  const report = defineJob({ name: "report", queue: queue.name, schema: z.number() });
  for (const [declare, message] of [
    [(each) => each.schedule("a b", DAILY), /a schedule's name/],
    [(each) => each.schedule("clean"), /options of schedule/],
    [(each) => each.schedule("clean", { ...DAILY, timeout: "1m" }), /unknown option "timeout"/],
    [(each) => each.schedule(report, "daily", { ...DAILY, payload: "one" }), /payload of report is invalid/],
    [() => client.worker([queue, "other"]).schedule("clean", DAILY), /give the schedule clean the option queue/],
  ])
    assert.throws(() => declare(worker(() => undefined)), { name: "ValidationError", message });
});

test("a refused schedule stops the worker before its first claim", async () => {
  const { client, queue, worker } = fixture(server);
  const job = await queue.enqueue();
  const picky = defineJob({ name: "picky", queue: queue.name, schema: z.any().refine(async () => false) });
  for (const [type, ...declaration] of [
    [ApiError, "wrong", { schedule: "every now and then" }],
    [ValidationError, picky, "wrong", DAILY],
  ]) {
    const running = worker(() => undefined)
      .schedule(...declaration)
      .run();
    await assert.rejects(running, type);
    await assert.rejects(running, /the schedule wrong could not be stored/);
  }
  assert.equal((await client.job(job)).attempts, 0);
});

test("the test kit stores and fires a worker's schedules", async (context) => {
  const own = await start({ args: [] });
  context.after(own.stop);
  const worker = own.client.worker(["plain/one", "plain/two"]).handle(() => undefined);
  const runs = await own.skip("1d", worker.schedule("clean", { ...DAILY, queue: "plain/two" }));
  assert.deepEqual(
    runs.map(({ name }) => name),
    ["clean"],
  );
  await own.assertEnqueued(own.client.queue("plain/two"), { count: 1 });
});
