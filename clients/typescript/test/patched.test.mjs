import assert from "node:assert/strict";
import { sharedServer, test, unique } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();

test("a new job gets true, in every run and at every call", async () => {
  const { finish } = await oneJob(server);
  const handler = async (job) => {
    const answers = await Promise.all([job.patched("v2"), job.patched("v2")]);
    await rest(job);
    return [...answers, await job.patched("v2"), await job.step("inside", () => job.patched("v3"))];
  };
  assert.deepEqual(await finish(handler), [[true, true, true, true], 1]);
});

for (const [what, place] of Object.entries({
  "a step": (job) => job.step("pay", () => 1),
  "a sleep": (job) => job.sleep(0, { step: "none" }),
  "a signal wait": (job) => job.waitForSignal("go", { step: "start", timeout: 0 }),
  "a spawn": (job) => job.spawn("one", [{}], { queue: unique(), detached: true }),
  "a wait for children": (job) => job.waitForChildren({ step: "all" }),
  "a step with steps inside": (job) => job.step("outer", () => job.step("inner", () => 1)),
})) {
  test(`a job that has passed ${what} gets false before it and true after it`, async () => {
    const { finish } = await oneJob(server);
    let isDeployed = false;
    const handler = async (job) => {
      if (!isDeployed) {
        await place(job);
        isDeployed = true;
        // The deploy moves this wait to the top, so that only the place lies ahead.
        return job.sleep("5m", { step: "deploy" });
      }
      await job.sleep("5m", { step: "deploy" });
      const before = await job.patched("before");
      await place(job);
      return [before, await job.patched("after"), await job.patched("before")];
    };
    assert.deepEqual(await finish(handler), [[false, true, false], 0]);
  });
}

test("a job of the released client gets false before the signal that it has taken", async () => {
  const { play, signal, finish } = await oneJob(server);
  await play({ "acta.await:ask": null }, { outcome: "wait", signal: "go" });
  await signal("go");
  const handler = async (job) => {
    await job.step("ask", () => assert.fail());
    const before = await job.patched("before");
    await job.waitForSignal("go", { step: "go" });
    return [before, await job.patched("after")];
  };
  assert.deepEqual(await finish(handler), [[false, true], 0]);
});

test("the steps of a parallel branch do not make a job old", async () => {
  const { run, finish } = await oneJob(server);
  const other = async (job) => {
    for (let turn = 0; turn < 5; turn++) await job.step(`step ${turn}`, () => turn);
    await job.sleep("9h", { step: "long" });
  };
  const asking = async (job) => {
    await rest(job);
    return (await job.patched("v2")) && job.step("new", () => "new");
  };
  const handler = (job) => Promise.all([asking(job), other(job)]);
  await run(handler);
  assert.deepEqual(await finish(handler), [["new", null], 9]);
});

test("a job that has saved a step inside an unfinished one gets false before it", async () => {
  const { play, finish } = await oneJob(server);
  const steps = { "acta.wait:outer:inner": ["outer"], "acta.wait:inner:inner": "inner", inner: 1 };
  await play(steps, { outcome: "release" });
  assert.deepEqual(await finish((job) => job.patched("before")), [false, 0]);
});

test("a job gets false before a failure that it has acted on, and true after it", async () => {
  const { run, finish } = await oneJob(server);
  const charge = (job) => job.step("charge", assert.fail).catch(() => job.step("invoice", () => "invoiced"));
  await run((job) => charge(job).then(() => job.holdLimit("1h")));
  const handler = async (job) => [await job.patched("before"), await charge(job), await job.patched("after")];
  assert.deepEqual(await finish(handler), [[false, "invoiced", true], 1]);
});
