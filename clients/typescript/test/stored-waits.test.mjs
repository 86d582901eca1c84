// Jobs that earlier releases have left in flight. Their handlers now name the waits that had no name.

import assert from "node:assert/strict";
import { sharedServer, test } from "./support.mjs";
import { HOUR_MS, inHours, oneJob } from "./waiting.mjs";

const server = await sharedServer();

/** A handler that takes `"name"` for a step, `"?name"` for a signal wait, and a number for a sleep of that many hours. */
const script =
  (...parts) =>
  async (job) => {
    const payloads = [];
    for (const [index, part] of parts.entries()) {
      const step = `wait ${index}`;
      if (typeof part === "number") await job.sleep(part * HOUR_MS, { step });
      else if (part.startsWith("?")) payloads.push(await job.waitForSignal(part.slice(1), { step }));
      else await job.step(part, assert.fail);
    }
    return payloads;
  };

test("a job of release 0.5 keeps its steps, its signal and its deadline", async () => {
  const { play, signal, finish } = await oneJob(server);
  const until = await inHours(server, 10);
  await signal("go", 1);
  await play({ ask: null, "acta.wait:until:1:go:": null }, { outcome: "wait", signal: "go" });
  const steps = {
    "acta.wait:end:1:go:": { step: "wait:1", after: "ask" },
    "acta.wait:next:1:go:": "pay",
    pay: null,
    "sleep:1": until,
    "acta.wait:slot:1:0": { ms: 15 * HOUR_MS, after: "pay", inside: null, until },
  };
  await play(steps, { outcome: "snooze", until });
  assert.deepEqual(await finish(script("ask", "?go", "pay", 15)), [[1], 10]);
});

test("a job of release 0.5 keeps the steps inside an unfinished one, and those on an error path", async () => {
  const { play, finish } = await oneJob(server);
  const inside = (step, outer) => ({ [`acta.wait:outer:${step}`]: [outer], [`acta.wait:inner:${step}`]: step });
  await play(
    { ...inside("inner", "outer"), inner: 1, notify: 2, ...inside("notify", "outer") },
    { outcome: "release" },
  );
  const handler = (job) => job.step("outer", () => job.step("inner", assert.fail));
  assert.deepEqual(await finish(handler), [1, 0]);
});

test("a job that an earlier release put to sleep wakes at its deadline, or at run-now", async () => {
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

test("a job of an earlier release keeps its signals and timeouts, in their order", async () => {
  const { play, signal, finish } = await oneJob(server);
  await play({}, { outcome: "wait", signal: "go", until: await inHours(server, 1) });
  await server.skip("2h", []);
  await signal("go", "second");
  await play({}, { outcome: "wait", signal: "go" });
  await play({ "acta.children:1": 0 }, { outcome: "wait", signal: "go", until: await inHours(server, 3) });
  const handler = async (job) => {
    const first = await job.waitForSignal("go", { step: "first", timeout: "1h" });
    const second = await job.waitForSignal("go", { step: "second" });
    await job.waitForChildren({ step: "all" });
    return [first, second, await job.waitForSignal("go", { step: "third", timeout: "3h" })];
  };
  assert.deepEqual(await finish(handler), [[null, "second", null], 3]);
});

test("a wait without a timeout takes none from the log", async () => {
  const { play, run, state } = await oneJob(server);
  await play({}, { outcome: "wait", signal: "ok", until: await inHours(server, 1) });
  await server.skip("2h", []);
  await run(script("?ok"));
  assert.equal(await state(), "waiting");
});
