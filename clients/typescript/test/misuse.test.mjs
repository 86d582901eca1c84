// A call that is refused as a misuse has not happened, so no `catch` lets the handler go on after it.

import assert from "node:assert/strict";
import { fixture, sharedServer, test } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();

const MISUSES = {
  "an unnamed sleep": [(job) => job.sleep("30d"), /needs a name/],
  "an unnamed wait for a signal": [(job) => job.waitForSignal("paid"), /needs a name/],
  "an unnamed wait for children": [(job) => job.waitForChildren(), /needs a name/],
  "a sleep for an invalid time": [(job) => job.sleep("a month", { step: "rest" }), /a sleep/],
  "a signal that the server refuses": [(job) => job.waitForSignal("acta.signals", { step: "any" }), /reserved/],
  "a hold that is too long": [(job) => job.holdLimit("32d"), /at most 31 days/],
  "an unnamed patch": [(job) => job.patched(), /a patch's name/],
  "a step with a reserved name": [(job) => job.step("wait:mine", () => 1), /reserved/],
  "a step with an unknown option": [(job) => job.step("copy", () => 1, { retries: 2 }), /unknown option/],
  "a step with a promise for its function": [(job) => job.step("copy", Promise.resolve()), /needs a function/],
  "a step without its connection": [(job) => job.step("copy", () => 1, { connection: null }), /connection must/],
  "an unnamed spawn": [(job) => job.spawn("", [{}]), /a step's name/],
  "a spawn with an unknown option": [(job) => job.spawn("copy", [{}], { detach: true }), /unknown option/],
};

for (const [what, [misuse, message]] of Object.entries(MISUSES)) {
  test(`${what} fails the attempt, even if the handler catches that`, async () => {
    const { queue, drain, read } = fixture(server);
    const effects = [];
    const handlers = [
      misuse,
      (job) => misuse(job).catch(() => "done"),
      (job) => misuse(job).catch(() => job.step("delete", () => effects.push("delete"))),
    ];
    const added = await queue.enqueueMany(handlers.map((_, payload) => ({ payload, maxAttempts: 2, backoff: "none" })));
    await drain((job) => handlers[job.payload](job));
    assert.deepEqual(effects, []);
    for (const { state, attempts, failure } of await read(added)) {
      assert.deepEqual([state, attempts, failure?.code], ["failed", 2, "ValidationError"]);
      assert.match(failure.message, message);
    }
  });
}

test("a wait inside a step fails the job for good, even if the handler catches that", async () => {
  for (const isCaught of [false, true]) {
    const { outcomeOf, steps } = await oneJob(server, { maxAttempts: 3 });
    let charges = 0;
    const { state, failure } = await outcomeOf(async (job) => {
      const charge = () => (charges++, isCaught ? rest(job).catch(() => "paid") : rest(job));
      await job.step("charge", charge, { maxAttempts: 2 });
      await job.step("ship", () => 1);
    });
    assert.deepEqual([state, failure?.code, failure?.step, charges], ["failed", "wait-in-step", "charge", 1]);
    assert.match(failure.message, /cannot be inside a step/);
    assert.deepEqual(await steps(), {});
  }
});

test("a step that catches a misuse inside it is not saved, unlike a step beside it", async () => {
  const { outcomeOf, steps } = await oneJob(server, { maxAttempts: 2 });
  const { state, failure } = await outcomeOf((job) => {
    const copy = () => job.step("inner", () => 1, { retries: 2 }).catch(() => "copied");
    if (job.attempts > 1) return job.step("outer", copy);
    let start;
    const started = new Promise((resolve) => (start = resolve));
    return Promise.all([job.step("beside", () => (start(), 1)), job.step("outer", () => started.then(copy))]);
  });
  assert.deepEqual(
    [state, failure?.step, (await steps()).beside, (await steps()).outer],
    ["failed", "outer", 1, undefined],
  );
});

test("a valid hold is no misuse, so a step that catches it is saved", async () => {
  const { run, steps } = await oneJob(server);
  await run((job) => job.step("call", () => job.holdLimit("1h").catch(() => "answer")));
  assert.equal((await steps()).call, "answer");
});
