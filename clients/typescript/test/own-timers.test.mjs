// A step that has lost a race against the handler's own timer loses it in a replay too.

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { CancelledError } from "acta-client";
import { gate, sharedServer, test } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();

const LATE = "acta.wait:late:";
const race = (job, card) => Promise.race([job.step("card", card).then(() => "card"), delay(100, "timer")]);
const lateNotes = async (steps) => Object.keys(await steps()).filter((name) => name.startsWith(LATE));

for (const slower of ["card", "invoice"]) {
  test(`the timer wins again if ${slower} was the slower step`, async () => {
    const { finish, steps } = await oneJob(server);
    const [winners, begun] = [[], gate()];
    await finish(async (job) => {
      winners.push(await race(job, () => begun.opened.then(() => delay(slower === "card" ? 100 : 0))));
      await job.step("invoice", () => (begun.open(), delay(slower === "invoice" ? 100 : 0)));
      await rest(job);
    });
    assert.deepEqual(winners, ["timer", "timer"]);
    const { open, afterMs } = (await steps())[`${LATE}invoice`];
    assert.ok(open.join() === "card" && Number.isInteger(afterMs) && afterMs >= 90, `${open} ${afterMs}`);
  });
}

for (const [fate, card] of Object.entries({ succeeds: Boolean, fails: assert.fail })) {
  test(`a loser that was not saved loses again, although it then ${fate} at once`, async () => {
    const { outcomeOf } = await oneJob(server, { maxAttempts: 2, backoff: "none" });
    const [winners, lost] = [[], gate()];
    await outcomeOf(async (job) => {
      winners.push(await race(job, job.fence === 1 ? () => lost.opened.then(assert.fail) : card));
      await job.step("invoice", Boolean);
      lost.open();
      assert.ok(job.fence > 1);
    });
    assert.deepEqual(winners, ["timer", "timer"]);
  });
}

test("the timer wins again if a patch comes between it and the next step", async () => {
  const { finish } = await oneJob(server);
  const winners = [];
  await finish(async (job) => {
    winners.push(await race(job, () => delay(400)));
    await job.patched("reminders");
    await job.step("invoice", Boolean);
    await rest(job);
  });
  assert.deepEqual(winners, ["timer", "timer"]);
});

test("the timer wins again if a sleep follows it, or if the race is inside a step", async () => {
  const slow = () => delay(300);
  const inside = (job, winners) =>
    job.step("order", async () => {
      winners.push(await race(job, slow));
      await job.step("invoice", slow);
      if (job.fence === 1) await job.holdLimit(1);
    });
  const beforeSleep = async (job, winners) => (winners.push(await race(job, slow)), rest(job));
  for (const handler of [beforeSleep, inside]) {
    const winners = [];
    await (await oneJob(server)).finish((job) => handler(job, winners));
    assert.deepEqual(winners, ["timer", "timer"]);
  }
});

/** A job that sleeps after `invoice` has overtaken `card`. */
async function overtaken() {
  const one = await oneJob(server);
  await one.run(async (job) => {
    const begun = gate();
    await race(job, () => begun.opened);
    await job.step("invoice", () => begun.open());
    await rest(job);
  });
  return one;
}

test("a deploy that has removed the later step only delays the job", async () => {
  const [output] = await (await overtaken()).finish((job) => job.step("card", assert.fail).then(() => "shipped"));
  assert.equal(output, "shipped");
});

test("a run that ends does not wait for the later step", async () => {
  const { outcomeOf } = await overtaken();
  let tookMs;
  await outcomeOf(async (job) => {
    const startMs = performance.now();
    void job.step("card", assert.fail).then(() => (tookMs = performance.now() - startMs));
    await job.log("the steps have been read");
  });
  assert.ok(tookMs < 1000, `${tookMs}`);
});

test("a run that is stopped does not let the loser win", async () => {
  const { client, outcomeOf } = await overtaken();
  let card;
  const job = await outcomeOf(async (job) => {
    card = job.step("card", assert.fail);
    await client.cancel(job);
    await Promise.allSettled([card, job.step("other", Boolean)]);
  });
  assert.equal(job.state, "cancelled");
  await assert.rejects(card, CancelledError);
});

test("branches that begin together, or go on right after a call, save no note", async () => {
  const { finish, steps } = await oneJob(server);
  await finish((job) => {
    const ended = gate();
    const busy = async () => {
      await job.step("first", Boolean);
      await job.step("failing", assert.fail).catch(Boolean);
      await job.sleep(0, { step: "nap" });
      await job.step("last", () => ended.open());
    };
    return Promise.all([job.step("slow", () => ended.opened), busy()]);
  });
  assert.deepEqual(await lateNotes(steps), []);
});
