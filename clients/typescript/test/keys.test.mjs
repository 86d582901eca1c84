// A job's key in place of its id.

import assert from "node:assert/strict";
import { defineJob, encryption } from "acta-client";
import { fixture, orchestrator, sharedServer, start, test, unique } from "./support.mjs";

const server = await sharedServer();

// The first can be an id, so it is tried as one.
for (const prefix of ["order-", "order/é "]) {
  test(`signal, result and cancel take a key such as "${prefix}7"`, async () => {
    const { client, queue, drain } = fixture(server, {
      middleware: [encryption({ keys: Buffer.alloc(32).toString("base64") })],
    });
    const [paid, unpaid] = [unique(prefix), unique(prefix)];
    const [, cancelled] = await queue.enqueueMany([{ key: paid }, { key: unpaid }]);
    await client.signal(paid, "paid", { cents: 5 });
    await client.cancel(unpaid, { reason: "too late" });
    await drain((job) => job.waitForSignal("paid", { step: "paid" }));
    assert.deepEqual(await client.result(paid), { cents: 5 });
    assert.equal((await client.job(cancelled)).state, "cancelled");
  });
}

test("a key of several jobs needs a queue or a definition", async () => {
  const [{ client, queue, read }, other, key] = [fixture(server), fixture(server).queue, unique("order-")];
  const [pay, ship] = ["pay", "ship"].map((name) => defineJob({ name, queue: queue.name }));
  const jobs = [
    await client.enqueue(pay, 1, { key }),
    await client.enqueue(ship, 1, { key }),
    await other.enqueue(1, { key, name: "pay" }),
  ];
  const states = async () => (await read(jobs)).map(({ state }) => state);
  await assert.rejects(client.cancel(key), { name: "ApiError", status: 409, message: new RegExp(jobs[2].id) });
  await client.cancel(pay.ref(key));
  assert.deepEqual(await states(), ["cancelled", "ready", "ready"]);
  await client.cancel(key, { queue: other.name });
  assert.deepEqual(await states(), ["cancelled", "ready", "cancelled"]);
});

test("an unknown key is an error, and an id is never taken for a key", async () => {
  const { client, queue } = fixture(server);
  await assert.rejects(client.result("absent"), { name: "ApiError", code: "not-found" });
  await assert.rejects(client.signal("is absent", "paid"), { name: "ValidationError", message: /no job has the key/ });
  const first = await queue.enqueue();
  const second = await queue.enqueue(null, { key: first.id });
  await client.cancel(first.id);
  assert.equal((await client.job(second)).state, "ready");
  await queue.enqueue(null, { key: "taken" });
  await assert.rejects(client.cancel({ id: "taken" }), { code: "not-found" });
});

for (const kind of ["plain", "jobs", "transactions"]) {
  test(`an id serves only in the queue that is given with it, among ${kind} queues`, async () => {
    const { client, queue } = fixture(server, { kind });
    const job = await queue.enqueue();
    const namesake = queue.name.replace(kind, kind === "jobs" ? "transactions" : "jobs");
    for (const other of [fixture(server, { kind }).queue.name, namesake]) {
      const refusal = { code: "invalid", field: "queue", message: new RegExp(`(?=.*${queue.name})(?=.*${other})`) };
      const ref = defineJob({ name: "pay", queue: other }).ref(job.id);
      for (const [target, options] of [[job.id, { queue: other }], [job, { queue: other }], [ref]]) {
        await assert.rejects(client.cancel(target, options), refusal);
        await assert.rejects(client.signal(target, "paid", 1, options), refusal);
        await assert.rejects(client.result(target, options), refusal);
      }
    }
    assert.equal((await client.job(job)).state, "ready");
    await client.signal(job.id, "paid", 1, { queue: queue.name });
    await client.cancel(job, { queue: queue.name });
    await assert.rejects(client.result(job.id, { queue: queue.name }), { name: "JobFailedError" });
  });
}

test("a token that only signals gives a queue with a key or an id", async (context) => {
  const own = await start();
  context.after(own.stop);
  const queue = "plain/orders";
  const job = await own.client.queue(queue).enqueue(1, { key: "order-7" });
  const token = await orchestrator(own, "tokens", "create", "webhook", "--grant", `signal=${queue}`);
  const { client } = fixture(own, { token });
  await client.signal("order-7", "paid", 1, { queue });
  await client.signal(job.id, "paid");
  await client.signal(job.id, "paid", 1, { queue });
  await assert.rejects(client.signal("order-8", "paid", 1, { queue }), { code: "not-found" });
});
