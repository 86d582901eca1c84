// Parallel branches that share a name fail the job, even if their calls do not overlap.

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { gate, sharedServer, test, unique } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();

const pay = (job, value) => job.step("pay", () => value);

/** Branches that each await their own I/O, and make their calls one after the other, from the last to the first. */
function inTurns(calls) {
  const ended = calls.map(gate);
  return calls.map(async (call, index) => {
    await ended[index + 1]?.opened;
    await delay(1);
    try {
      return await call();
    } finally {
      ended[index].open();
    }
  });
}

async function assertClash(handler) {
  const job = await (await oneJob(server)).outcomeOf(handler);
  assert.deepEqual([job.state, job.raw.fence, job.failure?.code], ["failed", 1, "step-name-clash"]);
}

const CALLS = {
  step: (job) => pay(job, 1),
  spawn: (job) => job.spawn("mail", [{}], { queue: unique(), detached: true }),
  wait: (job) => job.sleep(0, { step: "nap" }),
};

for (const [kind, call] of Object.entries(CALLS)) {
  test(`branches that come to one ${kind} after their own I/O clash`, () =>
    assertClash((job) => Promise.all(inTurns([() => call(job), () => call(job)]))));
}

test("they clash under allSettled and any, inside a step, and in nested branches", async () => {
  const twice = (job) => inTurns([() => pay(job, 1), () => pay(job, 2)]);
  const refuse = (job) => job.step("pay", assert.fail);
  const nested = (job) => Promise.all(inTurns([() => job.step(unique(), Boolean), () => pay(job, 1)]));
  await assertClash((job) => Promise.allSettled(twice(job)));
  await assertClash((job) => Promise.any(inTurns([() => refuse(job), () => refuse(job)])));
  await assertClash((job) => job.step("outer", () => Promise.all(twice(job))));
  await assertClash((job) => Promise.all(inTurns([() => nested(job), () => nested(job)])));
});

const payLater = (job, value) => delay(1).then(() => pay(job, value));
const other = (job) => () => job.step("other", Boolean);
const beside = async (job, value, index) => {
  const calls = [other(job)].toSpliced(index, 0, () => pay(job, value));
  return (await Promise.all(inTurns(calls)))[index];
};

const TURNS = {
  "its own I/O": payLater,
  "a timeout around the call": (job, turn) => Promise.race([payLater(job, turn), gate().opened]),
  "branches that begin at once": async (job, turn) => (await Promise.all([pay(job, turn), other(job)()]))[0],
  "branches that begin with their own I/O": (job, turn) => beside(job, turn, 1),
  "a step that chooses the branches": async (job, turn) => beside(job, turn, await job.step("choose", () => turn % 2)),
  "two forks that have the name in different places": async (job, turn) => {
    await beside(job, -1, 0);
    return await beside(job, turn, 1);
  },
};

for (const [what, oneTurn] of Object.entries(TURNS)) {
  test(`a loop with ${what} repeats a name, also inside a branch`, async () => {
    const loop = async (job) => [await oneTurn(job, 0), await oneTurn(job, 1), await oneTurn(job, 2)];
    const inBranch = async (job) => (await Promise.all([job.step("first", Boolean), loop(job)]))[1];
    for (const body of [loop, inBranch]) {
      const [output] = await (await oneJob(server)).finish((job) => body(job).finally(() => rest(job)));
      assert.deepEqual(output, [0, 1, 2]);
    }
  });
}

test("a step's next try may have a name in another branch", async () => {
  let tries = 0;
  const work = (job) => beside(job, "paid", tries++).then((value) => (assert.equal(tries, 2), value));
  const { finish } = await oneJob(server);
  const [output] = await finish((job) => job.step("outer", () => work(job), { maxAttempts: 2, backoff: "none" }));
  assert.equal(output, "paid");
});

test("the application's settings for stack traces stay as they were", async () => {
  const settings = () => [Error.prepareStackTrace, Error.stackTraceLimit];
  const before = settings();
  await (await oneJob(server)).finish((job) => pay(job, 1));
  assert.deepEqual(settings(), before);
});
