// Named waits, alone and in parallel branches.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { fixture, sharedServer, test, unique } from "./support.mjs";
import { HOUR_MS, inHours, oneJob } from "./waiting.mjs";

const server = await sharedServer();

test("named waits save the steps that the other clients read", async () => {
  const { signal, finish, steps } = await oneJob(server);
  const long = "é".repeat(33);
  await signal("paid", 5);
  await finish(async (job) => {
    await job.sleep("1h", { step: "rest" });
    await job.sleep("1h", { step: long });
    await job.waitForSignal("paid", { step: "payment" });
    await job.waitForChildren({ step: "family" });
    await job.step("outer", () => job.step("inner", () => 1));
    await job.patched("new");
  });
  const {
    "acta.wait:sleep:1:rest": first,
    [`acta.wait:sleep:1:${createHash("sha256").update(long).digest("hex").slice(0, 32)}`]: second,
    ...others
  } = await steps();
  for (const until of [first, second]) assert.match(until, /^[\d-]{10}T[\d:]{8}\.\d{3}Z$/);
  assert.deepEqual(others, {
    "acta.wait:until:1:paid:payment": null,
    "wait:1": { signal: "paid", payload: 5 },
    "acta.wait:end:1:paid:payment": { step: "wait:1" },
    "acta.wait:seen:0": true,
    "acta.wait:children:1:family": 0,
    "acta.wait:inner:inner": "inner",
    "acta.wait:outer:inner": ["outer"],
    inner: 1,
    outer: 1,
    "acta.patch:new": true,
  });
});

test("names and options are checked", async () => {
  for (const [call, message] of [
    [(job) => job.sleep(1, { step: "" }), /the name of a wait, must be a string of 1 to 200 bytes/],
    [(job) => job.sleep(1, "rest"), /must be an object/],
    [(job) => job.waitForChildren({ name: "all" }), /unknown option "name".*step/],
    [(job) => job.waitForSignal("go", { step: "x".repeat(201) }), /1 to 200 bytes/],
    [(job) => job.waitForSignal("acta.signals", { step: "any" }), /reserved/],
    [(job) => job.waitForSignal("acta.children.signals", { step: "any" }), /reserved/],
    [(job) => job.step("sleep:1", () => 1), /reserved/],
    [(job) => job.step("acta.await:other", () => 1), /reserved/],
    [(job) => job.step("acta.wait:mine", () => 1), /reserved/],
    [(job) => job.step("acta.patch:mine", () => 1), /reserved/],
    [(job) => job.step("acta.again:2:mine", () => 1), /reserved/],
    [(job) => job.sleep(1), /needs a name, as in job.sleep\("1h", \{ step: "pause" \}\); jobs in flight keep/],
    [(job) => job.waitForSignal("go", { timeout: 1 }), /needs a name, as in job.waitForSignal/],
    [(job) => job.waitForChildren(), /needs a name, as in job.waitForChildren/],
    [(job) => job.patched(), /a patch's name/],
  ]) {
    const { run } = await oneJob(server);
    await assert.rejects(run(call), { name: "ValidationError", message });
  }
});

test("a named sleep keeps its deadline when sleeps come and go before it, or its duration changes", async () => {
  const { skip, finish } = await oneJob(server);
  const sleeps = (durations) => async (job) => {
    for (const [step, duration] of Object.entries(durations)) await job.sleep(duration, { step });
  };
  await skip("2h", sleeps({ short: "1h", long: "10h", last: "100h" }));
  assert.deepEqual(await finish(sleeps({ added: "2h", long: "50h", last: "100h" })), [undefined, 9 + 2 + 100]);
});

test("a named wait in a loop is a new one in each turn", async () => {
  const { signal, finish } = await oneJob(server);
  for (const payload of ["a", "b"]) await signal("item", payload);
  const handler = async (job) => {
    const items = [];
    for (let turn = 0; turn < 3; turn++) {
      await job.sleep("1h", { step: "pause" });
      items.push(await job.waitForSignal("item", { step: "next", timeout: "10h" }));
    }
    return items;
  };
  assert.deepEqual(await finish(handler), [["a", "b", null], 13]);
});

test("one signal does not pass two approvals after a deploy", async () => {
  const { run, signal, state, read } = await oneJob(server);
  const approvals = (names) => async (job) => {
    const answers = {};
    for (const step of names) answers[step] = await job.waitForSignal("approve", { step });
    return answers;
  };
  await signal("approve", "first");
  await run(approvals(["manager", "finance"]));
  await signal("approve", "second");
  await run(approvals(["legal", "manager", "finance"]));
  assert.equal(await state(), "waiting");
  await signal("approve", "third");
  await run(approvals(["finance", "manager", "legal"]));
  assert.deepEqual((await read()).output, { manager: "first", legal: "second", finance: "third" });
});

test("parallel sleeps each keep their deadline, and the job wakes at the earliest", async () => {
  const { finish } = await oneJob(server);
  const handler = async (job) => {
    const start = await job.step("start", () => job.raw.claimedAt);
    const branch = async (step, hours) => {
      await job.sleep(hours * HOUR_MS, { step });
      // Any call on the job keeps a branch going beside one that waits.
      await job.progress(step);
      return job.step(step, () => Math.round((Date.parse(job.raw.claimedAt) - Date.parse(start)) / HOUR_MS));
    };
    return Promise.all([branch("long", 720), branch("short", 1), branch("middle", 5)]);
  };
  assert.deepEqual(await finish(handler), [[720, 1, 5], 720]);
});

for (const [kind, wait] of Object.entries({
  sleep: (job) => job.sleep("1h", { step: "cool" }),
  waitForSignal: (job) => job.waitForSignal("go", { step: "cool" }),
  waitForChildren: (job) => job.waitForChildren({ step: "cool" }),
})) {
  test(`parallel branches cannot share the name of a ${kind}, even if that is caught`, async () => {
    const { outcomeOf } = await oneJob(server);
    const message = 'two parallel branches wait under the name "cool"; give each branch or turn its own name';
    const handler = async (job) => {
      await job.spawn("child", [{}], { queue: `plain/${unique()}` });
      await Promise.allSettled(["a", "b"].map((name) => job.step(name, () => null).then(() => wait(job))));
    };
    const { state, attempts, failure } = await outcomeOf(handler);
    assert.deepEqual([state, attempts, failure.code, failure.message], ["failed", 1, "step-name-clash", message]);
  });
}

test("parallel waits of different kinds, or for different signals, may share a name", async () => {
  const { finish } = await oneJob(server);
  const signalWait = (job, signal) => job.waitForSignal(signal, { step: "same", timeout: "1h" });
  const handler = (job) => Promise.all([job.sleep("1h", { step: "same" }), signalWait(job, "a"), signalWait(job, "b")]);
  assert.deepEqual(await finish(handler), [[null, null, null], 1]);
});

test("parallel waits for one signal each take their own", async () => {
  const { run, signal, state, read } = await oneJob(server);
  const handler = (job) => Promise.all(["a", "b"].map((step) => job.waitForSignal("vote", { step })));
  await signal("vote", 1);
  await run(handler);
  assert.equal(await state(), "waiting");
  await signal("vote", 2);
  await run(handler);
  assert.deepEqual((await read()).output, [1, 2]);
});

test("any of several signals wakes the job, and a timeout counts from the first run that reached it", async () => {
  const { skip, signal, finish } = await oneJob(server);
  const passed = [];
  const handler = (job) => {
    const branch = async (name, timeout) => {
      const payload = await job.waitForSignal(name, { step: name, timeout });
      await job.step(name, () => passed.push(name));
      return payload;
    };
    return Promise.all([branch("never", "10h"), branch("soon"), job.sleep("2h", { step: "rest" })]);
  };
  await skip("4h", handler);
  await signal("soon", 1);
  await skip("1h", handler);
  assert.deepEqual(passed, ["soon"]);
  assert.deepEqual(await finish(handler), [[null, 1, null], 5]);
});

test("a signal that came in time counts, although the job runs after the timeout", async () => {
  const { run, signal, finish } = await oneJob(server);
  const handler = (job) => Promise.all(["a", "b"].map((step) => job.waitForSignal(step, { step, timeout: "1h" })));
  await run(handler);
  await signal("a", 1);
  await signal("b", 2);
  await server.skip("2h", []);
  assert.deepEqual(await finish(handler), [[1, 2], 0]);
});

test("the timeout of a wait that was removed ends no other", async () => {
  const { run, signal, state, finish } = await oneJob(server);
  await run((job) => job.waitForSignal("go", { step: "first", timeout: "1h" }));
  const handler = (job) => job.waitForSignal("go", { step: "second", timeout: "5h" });
  await server.skip("2h", []);
  await run(handler);
  assert.equal(await state(), "waiting");
  await signal("go", "in time");
  await server.skip("6h", []);
  assert.deepEqual(await finish(handler), ["in time", 0]);
});

for (const [what, other, signal] of [
  ["a sleep", (job) => job.sleep("5h", { step: "other" }), "acta.children"],
  ["a signal wait", (job) => job.waitForSignal("go", { step: "other", timeout: "5h" }), "acta.children.signals"],
]) {
  test(`children that finish wake a job that also has ${what}`, async () => {
    const { client, run, read, steps, finish } = await oneJob(server);
    const queue = `plain/${unique()}`;
    const family = async (job) => {
      await job.spawn("one", [{}], { queue });
      const { counts } = await job.waitForChildren({ step: "all" });
      return job.step("count", () => counts.succeeded);
    };
    const handler = (job) => Promise.all([family(job), other(job)]);
    await run(handler);
    assert.equal((await read()).raw.wait.signal, signal);
    await server.runDue(client.worker(queue).handle(() => 1));
    await run(handler);
    assert.equal((await steps()).count, 1);
    assert.deepEqual(await finish(handler), [[1, null], 5]);
  });
}

test("a wait for children covers a spawn that a deploy has put before it", async () => {
  const { queue, finish } = await oneJob(server);
  const handler = async (job) => {
    if (job.name === "child") return undefined;
    await job.spawn("old", [{ name: "child" }], { queue: queue.name });
    if (job.fence > 1) await job.spawn("new", [{ name: "child", runAt: "3h" }]);
    return (await job.waitForChildren({ step: "all" })).counts.succeeded;
  };
  assert.deepEqual(await finish(handler), [2, 3]);
});

test("run-now ends a sleep, and no later one with the same deadline", async () => {
  const { run, runNow, state, steps } = await oneJob(server);
  const until = await inHours(server, 720);
  const handler = async (job) => {
    await job.sleep(until, { step: "long" });
    await job.step("between", () => "done");
    await job.sleep(await inHours(server, 1), { step: "later" });
  };
  await run(handler);
  await runNow();
  await run(handler);
  assert.deepEqual([(await steps()).between, await state()], ["done", "scheduled"]);

  const twice = await oneJob(server);
  const sameTwice = (job) => job.sleep(until, { step: "long" }).then(() => job.sleep(until, { step: "long" }));
  await twice.run(sameTwice);
  await twice.runNow();
  await twice.run(sameTwice);
  assert.equal(await twice.state(), "scheduled");
});

const approval = (job) => job.waitForSignal("go", { step: "approval" });
const deadline = (job) => job.sleep("1h", { step: "deadline" });

for (const [winner, rivals, loser] of [
  ["sleep", [approval, deadline], "approval"],
  ["first sleep", [deadline, approval], "approval"],
  ["signal", [approval, deadline], "deadline"],
  ["step", [approval, (job) => job.step("work", () => 1)], "approval"],
]) {
  test(`a handler that returns after the ${winner} has won a race fails for good, and does not wait`, async () => {
    const { signal, skip, read } = await oneJob(server);
    if (winner === "signal") await signal("go");
    const handler = async (job) => {
      await Promise.race(rivals.map((rival) => rival(job)));
      await job.step("next", () => 1);
    };
    await assert.rejects(skip("2h", handler), { code: "wait-abandoned" });
    const { state, attempts, failure } = await read();
    assert.deepEqual([state, attempts], ["failed", 1]);
    assert.match(failure.message, new RegExp(`the wait "${loser}".*give waitForSignal a .timeout.`));
  });
}

test("a handler that catches the suspension of the later of two waits still waits for it", async () => {
  const { skip, state, signal, finish } = await oneJob(server);
  const handler = (job) => Promise.all([approval(job), deadline(job)]).catch(() => "caught");
  await skip("2h", handler);
  assert.equal(await state(), "waiting");
  await signal("go", 1);
  assert.deepEqual(await finish(handler), [[1, null], 0]);
});

test("a race's loser that suspends the job before the handler has returned is named in a warning", async () => {
  for (const goOn of [() => "done", (job) => job.step("next", () => 1)]) {
    const { queue, drain, warnings } = fixture(server);
    await queue.enqueue();
    const { states } = await drain(async (job) => {
      const loser = approval(job);
      await Promise.race([loser, job.step("work", () => 1)]);
      await loser.catch(() => delay(1));
      return goOn(job);
    });
    assert.deepEqual([states.waiting, warnings.filter((line) => line.includes("gone on")).length], [1, 1]);
    assert.match(warnings[0], /waits for "approval".*give waitForSignal a `timeout`/);
  }
});
