// A wait does not hold its job for ever if the handler is busy, or follows the wait without awaiting it.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { encryption } from "acta-client";
import { startProxy } from "./proxy.mjs";
import { fixture, gate, sharedServer, test } from "./support.mjs";
import { oneJob } from "./waiting.mjs";

const server = await sharedServer();
// An attempt's timeout turns a hang into a failure.
const ONCE = { maxAttempts: 1, timeout: "30s" };

const WAITS = {
  "signal's timeout": (job) => job.waitForSignal("never", { step: "never", timeout: 200 }),
  "sleep beside a pending signal wait": (job, client) => {
    const signal = job.waitForSignal("go", { step: "go" });
    const sleep = job.sleep(200, { step: "nap" }).then(() => client.signal(job.id, "go"));
    return Promise.all([signal, sleep]);
  },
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
      await Promise.all([wait(job, client).then(open), job.step("follow", () => opened)]);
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

test("a step gets an encrypted signal although a reply is lost", async (context) => {
  const proxy = await startProxy(context, server, ({ route }) => {
    return route === "waits" && proxy.sent("waits").length === 2 ? "lose" : undefined;
  });
  const middleware = [encryption({ keys: Buffer.alloc(32, "k").toString("base64") })];
  const { client, queue, drain } = fixture(proxy, { middleware });
  const added = await queue.enqueue(null, ONCE);
  await client.signal(added, "go", "secret");
  await drain(async (job) => {
    const signal = job.waitForSignal("go");
    return [await job.step("follow", () => signal), job.fence];
  });
  assert.deepEqual(await client.result(added), ["secret", 1]);
  const collects = proxy.sent("waits").map(({ body }) => body.collect);
  assert.deepEqual(collects, [undefined, true, true]);
});

for (const winner of ["signal", "sleep"]) {
  for (const first of ["signal", "sleep"]) {
    test(`a replay agrees that the ${winner} has won a race that begins with the ${first}`, async () => {
      const { client, queue, drain } = fixture(server);
      const added = await queue.enqueue(null, ONCE);
      if (winner === "signal") await client.signal(added, "go");
      const winners = [];
      await drain(async (job) => {
        const signal = () => job.waitForSignal("go", { step: "go" }).then(() => "signal");
        const sleep = () => job.sleep(50, { step: "deadline" }).then(() => "sleep");
        const waits = first === "signal" ? [signal(), sleep()] : [sleep(), signal()];
        const race = Promise.race(waits);
        await job.step("follow", async () => {
          if ((await race) === "sleep") await client.signal(added, "go");
          await Promise.all(waits);
        });
        winners.push(await race);
        await job.waitForSignal("never", { step: "new run", timeout: 0 });
      });
      assert.deepEqual(winners, [winner, winner]);
    });
  }
}

for (const kind of ["signal", "sleep", "wait for children"]) {
  test(`a job goes on although its handler follows a ${kind} through an event`, async () => {
    const { client, queue, worker, warnings } = fixture(server);
    const added = await queue.enqueue("parent", ONCE);
    await client.signal(added, "go", "payload");
    const handler = async (job) => {
      if (job.payload === "child") return delay(200);
      const events = new EventEmitter();
      (kind === "signal" ? job.waitForSignal("go", { step: "go" }) : WAITS[kind](job)).then(
        (payload) => events.emit("go", payload),
        () => undefined,
      );
      return [(await once(events, "go"))[0] ?? null, job.fence];
    };
    await worker(handler, { grace: 200, concurrency: 2 }).run({ untilIdle: true });
    assert.deepEqual(await client.result(added), [kind === "signal" ? "payload" : null, 2]);
    assert.match(warnings.join(), /is waiting, although its handler has not ended/);
  });
}

for (const [why, timeout, grace] of [
  ["within the grace period", 50, "30s"],
  ["while its wait is not due", "1h", 0],
]) {
  test(`a handler may clean up ${why}`, async () => {
    const { queue, drain, warnings } = fixture(server);
    await queue.enqueue(null, ONCE);
    await drain((job) => job.waitForSignal("go", { step: "go", timeout }).finally(() => delay(500)), { grace });
    assert.doesNotMatch(warnings.join(), /its handler has not ended/);
  });
}

test("a wait that suspends its job asks once", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue, drain } = fixture(proxy);
  await queue.enqueue(null, ONCE);
  await drain((job) => job.waitForSignal("go", { step: "go" }).finally(() => delay(400)));
  assert.equal(proxy.sent("waits").length, 1);
});
