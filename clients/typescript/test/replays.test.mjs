// Each call is a new step, and a replay takes the path of the first run without repeating its reports.

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { BusinessError, CancelledError } from "acta-client";
import { startProxy } from "./proxy.mjs";
import { all, fixture, gate, sharedServer, test, unique } from "./support.mjs";
import { oneJob, rest } from "./waiting.mjs";

const server = await sharedServer();

test("a loop has a new step and a new spawn in each turn, also inside a step of the same name", async () => {
  const { finish, steps } = await oneJob(server);
  const [paid, queue] = [[], unique()];
  const [output] = await finish(async (job) => {
    const results = [];
    for (const person of ["ann", "bob"]) {
      const pay = () => job.step("pay", () => (paid.push(person), person));
      results.push(await job.step("pay", pay));
      results.push((await job.spawn("mail", [{}], { queue, detached: true })).ids[0]);
      await rest(job);
    }
    return results;
  });
  assert.deepEqual([paid, output[0], output[2], new Set(output).size], [["ann", "bob"], "ann", "bob", 4]);
  assert.deepEqual(
    Object.keys(await steps()).filter((name) => !name.startsWith("acta.wait:")),
    [
      "acta.again:2:pay",
      "pay",
      "acta.spawn:mail",
      "acta.again:4:pay",
      "acta.again:3:pay",
      "acta.spawn:acta.again:2:mail",
    ],
  );
});

test("parallel branches that share a name fail the job for good, even if that is caught", async () => {
  const { outcomeOf } = await oneJob(server);
  const job = await outcomeOf((job) => Promise.allSettled([1, 2].map((value) => job.step("pay", () => value))));
  assert.deepEqual([job.state, job.attempts, job.failure.code], ["failed", 1, "step-name-clash"]);
  assert.match(job.failure.message, /named "pay", so a later run could swap.*such as "pay-1"$/);
});

test("parallel steps may each have an inner step of one name", async () => {
  const { finish } = await oneJob(server);
  const calls = [];
  const [output] = await finish((job) => {
    const branch = (name) =>
      job.step(name, async () => {
        // The second run comes to them in the other order.
        await delay((name === "a") === (job.fence === 1) ? 0 : 50);
        const value = await job.step("pay", () => (calls.push(name), name));
        return job.fence === 1 ? job.holdLimit(1) : value;
      });
    return Promise.all(["a", "b"].map(branch));
  });
  assert.deepEqual(
    [output, calls.sort()],
    [
      ["a", "b"],
      ["a", "b"],
    ],
  );
});

for (const order of ["ab", "ba"]) {
  test(`branches ${order} never swap a result when their signals arrive in turn`, async () => {
    const { run, signal, outcomeOf } = await oneJob(server);
    const seen = [];
    const branch = async (job, name) => {
      await job.waitForSignal(name, { step: name });
      seen.push(name + (await job.step("pay", () => name)));
    };
    const handler = (job) => Promise.all([...order].map((name) => branch(job, name)));
    await signal("b");
    await run(handler);
    await signal("a");
    assert.equal((await outcomeOf(handler)).failure.code, "step-name-clash");
    assert.ok(!seen.includes("ab") && !seen.includes("ba"), seen.join());
  });
}

test("a race between steps has the same winner in a replay, even if the loser was not saved", async () => {
  for (const loserFails of [false, true]) {
    const { outcomeOf } = await oneJob(server);
    const winners = [];
    await outcomeOf(async (job) => {
      const won = gate();
      const lose = () => (job.fence > 1 ? "slow" : won.opened.then(() => (loserFails ? assert.fail() : "slow")));
      const steps = [job.step("slow", lose), job.step("fast", () => "fast")];
      winners.push(await Promise.race(steps).finally(won.open));
      await Promise.all(steps);
      await rest(job);
    });
    assert.deepEqual(new Set(winners), new Set(["fast"]));
    assert.ok(winners.length > 1);
  }
});

test("a race between a sleep and a signal that has arrived has the same winner in a replay", async () => {
  const { signal, finish } = await oneJob(server);
  const winners = [];
  await signal("go", "signal");
  await finish(async (job) => {
    const waits = [rest(job), job.waitForSignal("go", { step: "go" })];
    winners.push(await Promise.race(waits));
    await Promise.all(waits);
  });
  assert.deepEqual(winners, ["signal", "signal"]);
});

test("a sleep that has lost a race to steps loses it in a replay too, and keeps its place before later steps", async () => {
  const { finish } = await oneJob(server);
  const orders = [];
  await finish(async (job) => {
    const order = [];
    const work = async () => {
      for (const name of ["one", "two"]) order.push(await job.step(name, () => name));
      await job.sleep("2h", { step: "long" });
      order.push(await job.step("three", () => "three"));
    };
    orders.push(order);
    await Promise.all([rest(job).then(() => order.push("sleep")), work()]);
    await job.sleep("1h", { step: "again" });
  });
  const whole = ["one", "two", "sleep", "three"];
  assert.deepEqual(orders, [whole.slice(0, 2), whole.slice(0, 3), whole, whole]);
});

test("a cancel during a step saves that step, starts no other, and cannot be caught", async () => {
  const { client, outcomeOf, steps } = await oneJob(server);
  const errors = [];
  const job = await outcomeOf(async (job) => {
    const note = (error) => errors.push(error);
    await job.step("first", () => client.cancel(job)).catch(note);
    await job.step("second", assert.fail).catch(note);
    await job.spawn("third", [{}]).catch(note);
    await rest(job).catch(note);
    return "done";
  });
  assert.deepEqual([job.state, await steps()], ["cancelled", { first: null }]);
  assert.deepEqual(
    errors.map((error) => error instanceof CancelledError),
    Array(4).fill(true),
  );
});

test("a step that a timeout interrupts is named, and its error leads to no other path", async () => {
  const { outcomeOf, steps } = await oneJob(server, { maxAttempts: 1, attemptTimeout: 500 });
  const { state, failure } = await outcomeOf(async (job) => {
    await job.step("call", () => 1);
    return job.step("call", ({ signal }) => delay(60_000, null, { signal })).catch(() => "declined");
  });
  assert.deepEqual([state, failure.code, failure.step, await steps()], ["failed", "timeout", "call#2", { call: 1 }]);
});

test("a restart keeps the steps, unless it is told which to repeat", async () => {
  const { client, added, outcomeOf } = await oneJob(server);
  const calls = [];
  const handler = async (job) => {
    for (const name of ["reserve", "charge"]) await job.step(name, () => calls.push(name));
    throw new BusinessError("no address");
  };
  await outcomeOf(handler);
  for (const [options, repeats] of [
    [{}, []],
    [{ fromStep: "charge" }, ["charge"]],
    [{ keepSteps: false }, ["reserve", "charge"]],
  ]) {
    calls.length = 0;
    assert.deepEqual(await client.restart(added, options), repeats);
    await outcomeOf(handler);
    assert.deepEqual(calls, repeats);
  }
});

const LOOKS = {
  nothing: [(children) => void (children instanceof Object && JSON.stringify(Object.keys(children))), "failed"],
  "the counts": [({ counts }) => counts.failed, "succeeded"],
  "the results": [(children) => all(children.results()).then(Boolean), "succeeded"],
  "the counts inside a step": [(children, job) => job.step("report", () => children.counts.failed), "succeeded"],
};

for (const [what, [look, state]] of Object.entries(LOOKS)) {
  test(`a parent that looks at ${what} of a failed child has ${state}`, async () => {
    const { outcomeOf } = await oneJob(server);
    let child;
    const parent = await outcomeOf(async (job) => {
      if (job.name === "child") throw new BusinessError("unreadable");
      [child] = (await job.spawn("copy", [{ name: "child" }])).ids;
      await look(await job.waitForChildren({ step: "copies" }), job);
      await rest(job);
    });
    assert.deepEqual([parent.state, parent.attempts], [state, 1]);
    if (state === "failed")
      assert.deepEqual([parent.failure.code, parent.failure.message.includes(child)], ["child-failed", true]);
  });
}

test("a wait for children has the same outcomes after a failed child was restarted", async () => {
  const { client, queue, signal, read } = await oneJob(server);
  const run = fixture(server, { queue: queue.name }).drain;
  const [views, calls] = [[], []];
  let ids;
  const handler = async (job) => {
    if (job.name === "child") return job.payload && job.fence === 1 ? Promise.reject(new BusinessError("no")) : "done";
    ({ ids } = await job.spawn(
      "copy",
      [true, false].map((payload) => ({ name: "child", payload })),
    ));
    const children = await job.waitForChildren({ step: "copies" });
    const list = async (status) =>
      (await all(children.results({ status }))).map(({ id, status, output, failure }) => [
        id,
        status,
        output ?? failure.message,
      ]);
    views.push([children.counts.failed, await list(), await list("failed"), await list("succeeded")]);
    const name = children.counts.failed > 0 ? "refund" : "bill";
    await job.step(name, () => calls.push(name));
    await job.waitForSignal("go", { step: "go" });
  };
  await run(handler);
  await client.restart(ids[0]);
  await run(handler);
  assert.equal(await client.result(ids[0]), "done");
  await signal("go");
  await run(handler);
  const [failed, succeeded] = [
    [ids[0], "failed", "no"],
    [ids[1], "succeeded", "done"],
  ];
  const view = [1, [failed, succeeded], [failed], [succeeded]];
  assert.deepEqual([(await read()).state, calls, views], ["succeeded", ["refund"], [view, view]]);
});

test("a replay is silent until it has passed its last saved entry", async (context) => {
  const { client, queue, added } = await oneJob(server);
  const proxy = await startProxy(context, server);
  const handler = async (job) => {
    for (let turn = 0; turn < 3; turn++) {
      await job.progress(`turn ${turn}`);
      await job.step("work", () => job.log(`in ${turn}`));
      void job.log(`after ${turn}`);
      await rest(job);
    }
    await job.log("done");
  };
  for (let run = 0; run < 4; run++) {
    await fixture(proxy, { queue: queue.name }).drain(handler);
    await server.skip("2h", []);
  }
  assert.equal(await client.logs(added), "in 0\nafter 0\nin 1\nafter 1\nin 2\nafter 2\ndone\n");
  assert.deepEqual(
    proxy.sent("progress").map(({ body }) => body.text),
    ["turn 0", "turn 1", "turn 2"],
  );
});

test("signals that have arrived are taken in one run, with one request for each", async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue, drain } = fixture(proxy);
  const added = await queue.enqueue();
  const numbers = Array.from({ length: 50 }, (_, number) => number);
  for (const number of numbers) await client.signal(added, "item", number);
  await drain(async (job) => {
    const items = [];
    while (items.length < numbers.length) items.push(await job.waitForSignal("item", { step: "next" }));
    return [items, job.fence];
  });
  assert.deepEqual(await client.result(added), [numbers, 1]);
  assert.deepEqual([proxy.sent("waits").length, proxy.sent("steps").length], [numbers.length, 0]);
});
