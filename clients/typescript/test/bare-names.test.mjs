// A bare name is refused if it names no queue, and a queue of another kind has it.

import assert from "node:assert/strict";
import { defineJob } from "acta-client";
import { fixture, sharedServer, test, unique } from "./support.mjs";

const server = await sharedServer();

const DAILY = { schedule: "@daily" };
const idle = () => undefined;
const drain = (worker) => worker.run({ untilIdle: true });
const define = (queue) => defineJob({ name: "send", queue });
const workerOf = (client, queues) => client.worker(queues, { handleSignals: false }).handle(idle);

/** A name that only a job queue has. */
async function taken() {
  const name = unique();
  const { client, queue, warnings } = fixture(server, { queue: `jobs/${name}` });
  const job = await queue.enqueue(null, { key: "order 7" });
  const message = new RegExp(`${name} means transactions/${name}, and there is no such queue; did you mean jobs/`);
  return { client, name, job, warnings, refusal: { name: "ApiError", code: "invalid", message } };
}

const USES = {
  "an enqueue": (client, name) => client.queue(name).enqueue(),
  "an enqueue with a file": (client, name) =>
    client.queue(name).enqueue(null, { attachments: [{ name: "a.txt", data: Buffer.from("a") }] }),
  "a definition's enqueue": (client, name) => client.enqueueMany(define(name), [{ payload: 1 }]),
  "a search": (client, name) => client.queue(name).find().next(),
  "a page": (client, name) => client.queue(name).find({ limit: 1 }),
  "a limit": (client, name) => client.queue(name).setLimit("model", { rate: "1/1s" }),
  "a setting": (client, name) => client.queue(name).configure({ retention: "7d" }),
  "a schedule": (client, name) => client.queue(name).schedule("daily", DAILY),
  "the removal of a schedule": (client, name) => client.unschedule(define(name), "daily"),
  "a call with an id": (client, name, job) => client.cancel(job, { queue: name }),
  "a call with a key": (client, name) => client.result(define(name).ref("order 7")),
  "a worker": (client, name) => workerOf(client, name).run(),
  "a worker of several queues": (client, name) => drain(workerOf(client, [unique(), client.queue(name)])),
  "a worker with onFailure": (client, name) => drain(workerOf(client, name).onFailure(idle)),
  "a worker with a schedule": (client, name) => drain(workerOf(client, name).schedule("daily", DAILY)),
  "a worker's schedule for another queue": (client, name) =>
    drain(workerOf(client, unique()).schedule("daily", { ...DAILY, queue: name })),
};

for (const [what, use] of Object.entries(USES)) {
  test(`${what} is refused, and creates no queue`, async () => {
    const { client, name, job, warnings, refusal } = await taken();
    await assert.rejects(use(client, name, job), refusal);
    await assert.rejects(client.queue(name).enqueue(), refusal);
    assert.deepEqual(warnings, []);
  });
}

test("a spawn fails its job", async () => {
  const { name, refusal } = await taken();
  for (const rest of [
    [[{}], { queue: name }],
    [define(name), [{ payload: 1 }]],
  ]) {
    const parent = fixture(server);
    const added = await parent.queue.enqueue(null, { maxAttempts: 1 });
    await parent.drain((job) => job.spawn("mail", ...rest));
    assert.match((await parent.client.job(added)).failure.message, refusal.message);
  }
});

test("the full name makes the queue, even beside refused calls, and the bare name then means it", async () => {
  const { client, name } = await taken();
  const calls = [name, name, `transactions/${name}`].map((given) => client.queue(given).enqueue());
  assert.equal((await Promise.allSettled(calls))[2].status, "fulfilled");
  const added = await client.queue(name).enqueue();
  await drain(workerOf(client, name));
  assert.equal((await client.job(added)).state, "succeeded");
});
