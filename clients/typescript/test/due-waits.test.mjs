// A wait does not hold its job for ever if the handler is busy, or follows the wait without awaiting it.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { fixture, gate, sharedServer, test } from "./support.mjs";
import { oneJob } from "./waiting.mjs";

const server = await sharedServer();
// An attempt's timeout turns a hang into a failure.
const ONCE = { maxAttempts: 1, timeout: "30s" };

const WAITS = {
  sleep: (job) => job.sleep(200, { step: "nap" }),
  "wait for children": async (job) => {
    await job.spawn("one", [{ payload: "child" }]);
    await job.waitForChildren({ step: "child" });
  },
};

for (const [kind, wait] of Object.entries(WAITS)) {
  test(`a ${kind} ends in the process while a step waits for it`, async () => {
    const { client, queue, drain } = fixture(server);
    const added = await queue.enqueue("parent", ONCE);
    const handler = async (job) => {
      if (job.payload === "child") return delay(200);
      const { open, opened } = gate();
      await Promise.all([wait(job).then(open), job.step("follow", () => opened)]);
      return job.fence;
    };
    await drain(handler, { concurrency: 2 });
    assert.equal(await client.result(added), 1);
  });
}

test("a signal that came first wins its race against a sleep while a step runs", async () => {
  const { signal, finish } = await oneJob(server);
  await signal("go", "signal");
  const [winner] = await finish(async (job) => {
    const race = Promise.race([job.waitForSignal("go", { step: "go" }), job.sleep(50, { step: "deadline" })]);
    return (await Promise.all([race, job.step("slow", () => delay(400))]))[0];
  });
  assert.equal(winner, "signal");
});

test("a job waits although its handler follows the wait through an event", { full: true }, async () => {
  const { client, queue, drain, warnings } = fixture(server);
  const added = await queue.enqueue(null, ONCE);
  await client.signal(added, "go", "payload");
  await drain(async (job) => {
    const events = new EventEmitter();
    job.waitForSignal("go", { step: "go" }).then(
      (payload) => events.emit("go", payload),
      () => undefined,
    );
    return (await once(events, "go"))[0];
  });
  assert.equal(await client.result(added), "payload");
  assert.match(warnings.join(), /is waiting, although its handler has not ended/);
});
