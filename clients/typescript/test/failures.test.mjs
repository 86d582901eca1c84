import assert from "node:assert/strict";
import { format } from "node:util";
import { BusinessError, defineJob } from "acta-client";
import { z } from "zod";
import { first, startProxy } from "./proxy.mjs";
import { fixture, numbered, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const decline = () => Promise.reject(new BusinessError("declined", { code: "CARD" }));

test("a retried failure is a warning, and a final one an error with what was thrown", async () => {
  const lines = [];
  const logger = { warn: () => lines.push("warning"), error: (_, error) => lines.push(error) };
  const { queue, drain } = fixture(server, { logger });
  const error = new Error("broken");
  await queue.enqueue(null, { maxAttempts: 2, backoff: "none" });
  await drain(() => Promise.reject(error));
  assert.deepEqual(lines, ["warning", error]);
});

test("the console gets the stack of a final failure, but not its properties", async (context) => {
  const logged = context.mock.method(console, "error", () => undefined);
  const { queue, drain } = fixture(server, { logger: undefined });
  await queue.enqueue(null, { maxAttempts: 1 });
  await drain(() => Promise.reject(Object.assign(new Error("bad URL /a%c3"), { headers: "secret" })));
  const text = format(...logged.mock.calls[0].arguments);
  assert.match(text, /failed: Error: bad URL \/a%c3[^]*failures\.test\.mjs/);
  assert.doesNotMatch(text, /secret/);
});

test("the console gets a business error in one line", async (context) => {
  const logged = context.mock.method(console, "error", () => undefined);
  const { queue, drain } = fixture(server, { logger: undefined });
  const { id } = await queue.enqueue(null);
  await drain(decline);
  assert.equal(format(...logged.mock.calls[0].arguments), `acta: ${id} failed: declined (it will not be retried)`);
});

test("an on-failure handler runs for final failures, also after an outage at the start", async (context) => {
  const proxy = await startProxy(context, server, first(503, "on-failure"));
  const { client, queue, warnings } = fixture(proxy);
  const pay = defineJob({ name: "pay", queue: queue.name, schema: z.string().trim() });
  const { id } = await client.enqueue(pay, " x ", { key: "k", metadata: { tenant: "north" } });
  await queue.enqueueMany([{ name: "pay", payload: 5 }, { name: "other" }]);
  const seen = new Map();
  const worker = client.worker(queue).handle(pay, decline).handle(decline);
  worker.onFailure(pay, (job) => void seen.set(job.payload, job));
  assert.throws(() => worker.onFailure("pay", decline), /already an on-failure handler for pay/);
  await worker.run({ untilIdle: true });

  const { key, metadata, failure } = seen.get("x");
  assert.deepEqual([key, metadata], ["k", { tenant: "north" }]);
  assert.deepEqual(failure, { id, attempts: 1, kind: "business", message: "declined", code: "CARD" });
  assert.deepEqual([seen.size, seen.get(5).failure.code], [2, "invalid-payload"]);
  assert.doesNotMatch(warnings.join(), /heartbeat|sign off/);
});

test("a worker with only an on-failure handler hears of an expiry, and spawns into the job's own queue", async () => {
  const { client, queue } = fixture(server);
  const added = await queue.enqueue(null, { expiresAt: "1h" });
  const worker = client
    .worker(queue)
    .onFailure((job) => job.spawn("undo", [{ key: job.failure.id }], { detached: true }));
  await server.skip("2h", worker);
  await server.assertEnqueued(queue, { key: added.id, state: "ready", count: 1 });
});

test("a queue that is never empty does not starve its failure queue", async () => {
  const { queue, worker } = fixture(server);
  await queue.enqueueMany(numbered(2));
  const working = worker((job) => (job.payload === 0 ? decline() : queue.enqueue(1)));
  await working.onFailure(() => void working.stop()).run();
});
