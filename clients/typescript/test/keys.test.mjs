// A job's key in place of its id.

import assert from "node:assert/strict";
import { defineJob, encryption } from "acta-client";
import { fixture, sharedServer, test, unique } from "./support.mjs";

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
