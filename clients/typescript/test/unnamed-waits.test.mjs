// Waits without a name, and jobs that a client which numbers its waits has put to sleep.

import assert from "node:assert/strict";
import { runInThisContext } from "node:vm";
import { startProxy } from "./proxy.mjs";
import { fixture, sharedServer, test } from "./support.mjs";
import { HOUR_MS, inHours, oneJob } from "./waiting.mjs";

const server = await sharedServer();

/** A handler that takes `"name"` for a step, `"?name"` for a signal wait, and a number for a sleep of that many hours. */
function script(...parts) {
  const lines = parts.map((part) => {
    if (typeof part === "number") return `await job.sleep(${part * HOUR_MS});`;
    if (part.startsWith("?")) return `payloads.push(await job.waitForSignal("${part.slice(1)}"));`;
    return `await job.step("${part}", () => null);`;
  });
  return runInThisContext(["async (job) => {", "const payloads = [];", ...lines, "return payloads; }"].join("\n"));
}

test("unnamed waits save the steps that the other clients read", async () => {
  const { signal, finish, steps } = await oneJob(server);
  await signal("go", 1);
  await finish(script("ask", 1, "?go", "pay"));
  const saved = await steps();
  assert.deepEqual(saved, {
    ask: null,
    "sleep:1": saved["sleep:1"],
    "acta.wait:slot:1:0": { ms: HOUR_MS, after: "ask", inside: null, until: saved["sleep:1"] },
    "acta.wait:until:1:go:": null,
    "wait:1": { signal: "go", payload: 1 },
    "acta.wait:end:1:go:": { step: "wait:1", after: "ask" },
    "acta.wait:next:1:go:": "pay",
    pay: null,
  });
});

test("a long sleep after a slow step does not take the deadline of a short one beside it", async () => {
  const { client, finish } = await oneJob(server);
  const handler = async (job) => {
    const fast = job.step("fast", () => null);
    const slow = job.step("slow", () => fast.then(() => client.job(job)).then(() => null));
    await Promise.all([slow.then(() => job.sleep("30d")), fast.then(() => job.sleep("1s"))]);
  };
  const reversed = async (job) => {
    const slow = job.step("slow", () => null).then(() => job.sleep("30d"));
    await Promise.all([slow, job.step("fast", () => null).then(() => job.sleep("1s"))]);
  };
  assert.deepEqual(await finish((job) => (job.fence === 1 ? handler : reversed)(job)), [undefined, 720]);
});

for (const [what, before, after, hours] of [
  ["an earlier sleep is removed", [1, "mail", 100], ["mail", 100], 101],
  ["an earlier sleep is added", ["mail", 1, "remind", 100], [50, "mail", 1, "remind", 100], 152],
]) {
  test(`no sleep ends early when ${what}`, async () => {
    const { run, finish } = await oneJob(server);
    await run(script(...before));
    assert.deepEqual(await finish(script(...after)), [[], hours]);
  });
}

test("a sleep after the same step keeps its deadline, whatever the handler now asks for", async () => {
  for (const [before, after] of [
    [
      ["mail", 1],
      ["mail", 100],
    ],
    [[1, 100], [100]],
  ]) {
    const { run, finish } = await oneJob(server);
    await run(script(...before));
    assert.deepEqual(await finish(script(...after)), [[], 1]);
  }
});

test("a sleep with a computed duration, or until a time, keeps its first deadline", async () => {
  const growing = await oneJob(server);
  assert.deepEqual(await growing.finish((job) => job.sleep(job.fence * 10 * HOUR_MS)), [undefined, 10]);
  const shrinking = await oneJob(server);
  assert.deepEqual(await shrinking.finish((job) => job.sleep((10 * HOUR_MS) / job.fence)), [undefined, 10]);
  const until = new Date(await inHours(server, 10));
  const dated = await oneJob(server);
  assert.deepEqual(await dated.finish((job) => Promise.all([job.sleep(until), job.sleep("1h")])), [[null, null], 10]);
});

test("unchanged code keeps its deadline when it computes another duration that then stays the same", async () => {
  const { finish } = await oneJob(server);
  const handler = (job) => job.sleep(job.fence === 1 ? "10h" : "70h");
  assert.deepEqual(await finish(handler), [undefined, 10]);
});

test("changed code does not shorten a sleep", async () => {
  const { play, finish } = await oneJob(server);
  const until = await inHours(server, 100);
  const slot = { ms: 100 * HOUR_MS, after: null, inside: null, until };
  await play({ "sleep:1": until, "acta.wait:slot:1:0": slot }, { outcome: "release" });
  assert.deepEqual(await finish(script(1)), [[], 100]);
});

test("changed code that computes its duration keeps the saved deadline", async () => {
  const { run, finish } = await oneJob(server);
  await run(script(10));
  assert.deepEqual(await finish((job) => job.sleep(job.fence * 10 * HOUR_MS)), [undefined, 10]);
});

test("a sleep does not take the deadline of one that Python had inside a step", async () => {
  const { play, finish } = await oneJob(server);
  const until = await inHours(server, -1);
  const slot = { ms: HOUR_MS, after: null, inside: "1:outer", until };
  await play({ "sleep:1": until, "acta.wait:slot:1:0": slot }, { outcome: "release" });
  assert.deepEqual(await finish(script(1)), [[], 1]);
});

test("a wait for another signal waits properly, and leaves the first signal to its own wait", async () => {
  const { run, signal, state, finish } = await oneJob(server);
  await signal("first", 1);
  await run((job) => script(...(job.fence === 1 ? ["?first"] : ["?second", "?first"]))(job));
  assert.equal(await state(), "waiting");
  await signal("second", 2);
  assert.deepEqual(await finish(script("?second", "?first")), [[2, 1], 0]);
});

for (const [what, changed, message] of [
  ["removed", ["ask", "pay", "?approve"], /"approve" took its signal before the step "pay", and now comes after it/],
  ["added", ["?approve", "ask", "?approve"], /"approve" took its signal after the step "ask", which no longer comes/],
]) {
  test(`when an approval is ${what}, the job stops instead of using a signal twice, until the order is back`, async () => {
    const { run, signal, read, finish } = await oneJob(server);
    const original = script("ask", "?approve", "pay", "?approve");
    await signal("approve", 1);
    await run(original);
    await signal("approve", 2);
    const catching = (job) => script(...changed)(job).catch(() => "caught");
    await assert.rejects(run(catching), { code: "wait-changed", message });
    const { failure } = await read();
    assert.deepEqual([failure.kind, failure.code], ["system", "wait-changed"]);
    assert.match(failure.message, /patched\(\), and name the waits/);
    assert.deepEqual(await finish(original), [[1, 2], 0]);
  });
}

test("a wait is not tied to the steps of a parallel branch", async () => {
  const { signal, finish } = await oneJob(server);
  const handler = async (job) => {
    const branches = [script("a1", "a2", "a3", "?a", "?a"), script("?b", "b1", "b2", "b3", "b4", "b5", "b6")];
    const payloads = await Promise.all(branches.map((branch) => branch(job)));
    await job.sleep("1h");
    return payloads;
  };
  for (const [payload, name] of ["b", "a", "a"].entries()) await signal(name, payload);
  assert.deepEqual(await finish(handler), [[[1, 2], [0]], 1]);
});

test("a job that the released client put to sleep wakes at its deadline, or at run-now", async () => {
  const asleep = async () => {
    const job = await oneJob(server);
    const until = await inHours(server, 10);
    await job.play(
      { "sleep:1": await inHours(server, -5), mail: null, "sleep:2": until },
      { outcome: "snooze", until },
    );
    return job;
  };
  assert.deepEqual(await (await asleep()).finish(script(1, "mail", 15, 2)), [[], 12]);
  const woken = await asleep();
  await woken.runNow();
  assert.deepEqual(await woken.finish(script(1, "mail", 15, 2)), [[], 2]);
});

test("a job of the released client keeps its signals and timeouts, in their order", async () => {
  const { play, signal, finish } = await oneJob(server);
  await play({}, { outcome: "wait", signal: "go", until: await inHours(server, 1) });
  await server.skip("2h", []);
  await signal("go", "second");
  await play({}, { outcome: "wait", signal: "go" });
  await play({ "acta.children:1": 0 }, { outcome: "wait", signal: "go", until: await inHours(server, 3) });
  const handler = async (job) => {
    const payloads = [await job.waitForSignal("go", { timeout: "1h" }), await job.waitForSignal("go")];
    await job.waitForChildren();
    return [...payloads, await job.waitForSignal("go", { timeout: "3h" })];
  };
  assert.deepEqual(await finish(handler), [[null, "second", null], 3]);
});

const timedWait = (job, options) => job.waitForSignal("ok", { timeout: "1h", ...options });

/** Has the ledger log a timeout, as a released client does. */
async function timeOutAsReleased({ play }) {
  await play({}, { outcome: "wait", signal: "ok", until: await inHours(server, 1) });
  await server.skip("2h", []);
}

test("a timeout that the released client has seen stands after a wait that this client began", async () => {
  const job = await oneJob(server);
  await job.run((job) => job.waitForSignal("ok"));
  await job.signal("ok", "first");
  await timeOutAsReleased(job);
  const handler = async (job) => [await job.waitForSignal("ok"), await timedWait(job)];
  assert.deepEqual(await job.finish(handler), [["first", null], 0]);
});

test("a wait without a timeout takes none from the log", async () => {
  const job = await oneJob(server);
  await timeOutAsReleased(job);
  await job.run(script("?ok"));
  assert.equal(await job.state(), "waiting");
});

test("a wait takes its own timeout, and leaves an older one to no later wait", async () => {
  const job = await oneJob(server);
  await timeOutAsReleased(job);
  const handler = async (job) => [await timedWait(job, { step: "named" }), await timedWait(job)];
  assert.deepEqual(await job.finish(handler), [[null, null], 2]);
  assert.equal((await job.steps())["acta.wait:end:1:ok:named"].step, "wait:2");
});

for (const form of ["duration", "date"]) {
  for (const isChanged of [false, true]) {
    const what = isChanged ? "warns if the sleep before it is removed" : "is quiet if the handler is unchanged";
    test(`the log of an unnamed sleep by ${form} ${what}`, async (context) => {
      const { client, queue, added, run } = await oneJob(server);
      const startMs = (await server.now()).getTime();
      const version = (hours) => async (job) => {
        for (const ms of hours.map((count) => count * HOUR_MS))
          await job.sleep(form === "date" ? new Date(startMs + ms) : ms);
      };
      await run(version([1, 720]));
      await server.skip("2h", []);
      const proxy = await startProxy(context, server);
      await fixture(proxy, { queue: queue.name }).drain(version(isChanged ? [720] : [1, 720]));
      // The one question is that of the changed sleep, or else the first of the long one.
      assert.equal(proxy.sent("waits").length, 1);
      assert.equal((await client.logs(added)).includes("warning: an unnamed sleep"), isChanged);
    });
  }
}
