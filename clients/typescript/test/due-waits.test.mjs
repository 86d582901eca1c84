// A wait does not hold its job for ever if the handler is busy, or follows the wait without awaiting it.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { encryption } from "acta-client";
import { startProxy } from "./proxy.mjs";
import { api, eventually, fixture, gate, numbered, sharedServer, test } from "./support.mjs";
import { oneJob } from "./waiting.mjs";

const server = await sharedServer();
// An attempt's timeout turns a hang into a failure.
const ONCE = { maxAttempts: 1, attemptTimeout: "30s" };

/** Swallows the wait's suspension, and then never settles. */
const follow = (wait) => new Promise((resolve) => wait.then(resolve, () => undefined));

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
    const waits = [job.waitForSignal("go", { step: "go" }), job.sleep(50, { step: "deadline" })];
    const race = Promise.race(waits);
    // A wait cannot lose a race, so the step lasts until both are over.
    await job.step("slow", () => Promise.all(waits));
    return race;
  });
  assert.equal(winner, "signal");
});

test("a step gets an encrypted signal although a reply is lost", async (context) => {
  const proxy = await startProxy(context, server, ({ route }) => {
    return route === "waits" && proxy.sent("waits").length === 1 ? "lose" : undefined;
  });
  const middleware = [encryption({ keys: Buffer.alloc(32, "k").toString("base64") })];
  const { client, queue, drain } = fixture(proxy, { middleware });
  const added = await queue.enqueue(null, ONCE);
  await client.signal(added, "go", "secret");
  await drain(async (job) => {
    const signal = job.waitForSignal("go", { step: "go" });
    return [await job.step("follow", () => signal), job.fence];
  });
  assert.deepEqual(await client.result(added), ["secret", 1]);
  const collects = proxy.sent("waits").map(({ body }) => body.collect);
  assert.deepEqual(collects, [true, true]);
});

for (const winner of ["signal", "sleep"]) {
  for (const first of ["signal", "sleep"]) {
    test(`a replay agrees that the ${winner} has won a race that begins with the ${first}`, async () => {
      const { client, queue, drain } = fixture(server);
      const added = await queue.enqueue(null, ONCE);
      if (winner === "signal") await client.signal(added, "go");
      const winners = [];
      const handler = async (job) => {
        const signal = () => job.waitForSignal("go", { step: "go" }).then(() => "signal");
        const sleep = () => job.sleep(50, { step: "deadline" }).then(() => "sleep");
        const waits = first === "signal" ? [signal(), sleep()] : [sleep(), signal()];
        const race = Promise.race(waits);
        await job.step("follow", async () => {
          if ((await race) === "sleep") await client.signal(added, "go");
          await Promise.all(waits);
        });
        winners.push(await race);
        if (job.fence === 1) await job.step("acted", () => job.holdLimit(1));
      };
      await eventually(() => drain(handler).then(() => winners.length === 2));
      assert.deepEqual(winners, [winner, winner]);
    });
  }
}

for (const kind of ["signal", "sleep", "wait for children"]) {
  test(`a job goes on although its handler follows a ${kind} through an event`, async () => {
    const { client, queue, worker, warnings } = fixture(server);
    const added = await queue.enqueue("parent", ONCE);
    const handler = async (job) => {
      if (job.payload === "child") return delay(200);
      const events = new EventEmitter();
      (kind === "signal" ? job.waitForSignal("go", { step: "go" }) : WAITS[kind](job)).then(
        (payload) => events.emit("go", payload),
        () => client.signal(added, "go", "payload"),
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

test("a followed wait that is longer than the grace period ends on time", async () => {
  const { client, queue, worker } = fixture(server);
  const added = await queue.enqueue(null, ONCE);
  const handler = async (job) => {
    const until = await job.step("until", () => Date.parse(job.raw.claimedAt) + 1600);
    await follow(job.sleep(new Date(until), { step: "nap" }));
    return Date.parse(job.raw.claimedAt) - until;
  };
  await worker(handler, { grace: 1500 }).run({ untilIdle: true });
  assert.ok((await client.result(added)) < 1500);
});

test("a job goes on although its handler follows a wait that a hold has ended", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, ONCE);
  await api(server, "PUT", `/queues/${queue.name}/limits/vendor`, { concurrency: 5 });
  const handler = async (job) => {
    if (job.fence > 1) return job.fence;
    const hold = () => delay(200).then(() => job.holdLimit(1));
    await follow(Promise.all([job.sleep("1h", { step: "nap" }), job.step("hold", hold)]));
  };
  await drain(handler, { grace: 100 });
  assert.equal(await client.result(added), 2);
});

/** Two jobs with the payloads 0 and 1, and a worker that begins with both in one batch. */
async function batchOfTwo(handler, settings) {
  const { client, queue, warnings } = fixture(server);
  const added = await queue.enqueueMany(numbered(2, { name: "row", maxAttempts: 2, attemptTimeout: "30s" }));
  const worker = client.worker(queue, { handleSignals: false, ...settings }).handleBatch("row", { size: 2 }, handler);
  return { added, worker, warnings, results: () => Promise.all(added.map((job) => client.result(job))) };
}

for (const [who, waiting] of Object.entries({ "all jobs": [0, 1], "one job": [0] })) {
  test(`a batch goes on although its handler follows the waits of ${who}`, async () => {
    const signals = [];
    const work = async (job) => {
      if (waiting.includes(job.payload)) await follow(job.sleep(200, { step: "nap" }));
      return job.attempts;
    };
    const handler = (jobs, { signal }) => (signals.push(signal), Promise.all(jobs.map(work)));
    const { worker, results, warnings } = await batchOfTwo(handler, { grace: 100 });
    await worker.run({ untilIdle: true });
    assert.deepEqual(await results(), [1, 1]);
    assert.match(warnings.join(), /is waiting, although its handler has not ended/);
    assert.equal(signals[0].aborted, waiting.length === 1);
  });
}

test("a wait ends in the process while a step of another job of the batch waits for it", async () => {
  const { worker, results } = await batchOfTwo(async (jobs) => {
    const { open, opened } = gate();
    await Promise.all([jobs[0].sleep(200, { step: "nap" }).then(open), jobs[1].step("follow", () => opened)]);
    return jobs.map(({ fence }) => fence);
  });
  await worker.run({ untilIdle: true });
  assert.deepEqual(await results(), [1, 1]);
});

test("a batch has a grace period more for each job that does not wait", async () => {
  const handler = async (jobs) => {
    if (jobs.length === 2) await jobs[0].sleep(100, { step: "nap" }).catch(() => delay(1200));
    return jobs.map(({ fence }) => fence);
  };
  const { worker, results, warnings } = await batchOfTwo(handler, { grace: 1000 });
  await worker.run({ untilIdle: true });
  assert.deepEqual([await results(), warnings], [[2, 1], []]);
});

test("the test kit skips a followed sleep", { full: true }, async () => {
  const { finish } = await oneJob(server, ONCE);
  assert.deepEqual(await finish((job) => follow(job.sleep("30d", { step: "trial" }))), [undefined, 720]);
});

test("the test kit says that it cannot skip a sleep for which a step waits", { full: true }, async () => {
  const { queue, worker } = fixture(server);
  const added = await queue.enqueue(null, ONCE);
  const handler = (job) => {
    const sleep = job.sleep("30d", { step: "trial" });
    return job.step("follow", () => sleep);
  };
  await assert.rejects(server.skipUntilFinished(added, worker(handler, { grace: 200 })), /cannot skip.*step/);
});
