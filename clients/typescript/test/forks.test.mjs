// Reading a job's steps, and running it again from one of them.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { BusinessError, defineJob, encryption } from "acta-client";
import { z } from "zod";
import { first, startProxy } from "./proxy.mjs";
import { all, fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

/** An agent of three turns. `paid` lists the turns whose functions have run. */
function agent() {
  const paid = [];
  const handler = async (job) => {
    const answers = [];
    for (const turn of [1, 2, 3]) {
      const ask = async () => {
        paid.push(turn);
        await job.emit(`${job.payload} ${turn}`);
        return `${job.payload} ${turn}`;
      };
      answers.push(await job.step(`llm-${turn}`, ask));
    }
    return answers;
  };
  return { paid, handler };
}

/** Makes every kind of call that can hold a secret. */
async function varied(job) {
  let tries = 0;
  const flaky = () => (++tries === 1 ? Promise.reject(new Error("busy")) : { total: 2n ** 62n });
  await job.step("pay", flaky, { maxAttempts: 2, backoff: "none" });
  const declined = new BusinessError("declined", { code: "card", details: { last: 42 } });
  await job.step("pay", () => Promise.reject(declined)).catch(() => undefined);
  await job.step("nothing", () => undefined);
  await job.waitForSignal("approve", { step: "approval" });
  await job.takeSignals("say", { step: "inbox" });
  return job.payload;
}

async function runVaried({ client, queue, drain }) {
  const added = await queue.enqueue("old", { key: "order 7" });
  await client.signal(added, "approve", { by: "ada" });
  for (const word of ["one", "two"]) await client.signal(added, "say", word);
  await drain(varied);
  return added;
}

const failure = (message, others) => ({ kind: undefined, message, code: undefined, details: undefined, ...others });
const VARIED = [
  ["pay", "step", { total: 2n ** 62n }, [failure("busy")]],
  ["pay#2", "step", undefined, [failure("declined", { kind: "business", code: "card", details: { last: 42 } })]],
  ["nothing", "step", null, []],
  ["approval", "signal", { by: "ada" }, []],
  ["inbox", "inbox", ["one", "two"], []],
];
const rowsOf = (entries) => entries.map(({ name, kind, value, failures }) => [name, kind, value, failures]);

test("steps lists values, failures and times, for an id or a key", async () => {
  const own = fixture(server);
  const { client, queue } = own;
  const added = await runVaried(own);
  const entries = await client.steps(added);
  assert.deepEqual(rowsOf(entries), VARIED);
  const { createdAt } = await client.job(added);
  assert.ok(entries[0].startedAt - createdAt > -1000 && entries[0].startedAt <= entries[0].endedAt);
  assert.deepEqual(await client.steps("order 7", { queue: queue.name }), entries);
  assert.deepEqual(await client.steps(await queue.enqueue()), []);
  await assert.rejects(client.steps(added, { queue: "plain/other" }), /does not have the job/);
});

test("a fork keeps the earlier steps and their events, and leaves the original alone", async () => {
  const { client, queue, worker } = fixture(server);
  const { paid, handler } = agent();
  const original = await queue.enqueue("old", { key: "chat", unique: true, metadata: { customer: "acme" } });
  await server.runDue(worker(handler));
  const repeats = ["llm-2", "llm-3"];
  const plan = await client.fork(original, { fromStep: "llm-2", dryRun: true });
  assert.deepEqual(plan, { id: undefined, created: false, repeats });

  const forked = await client.fork(original, { fromStep: "llm-2", payload: "new", reason: "fixed" });
  assert.deepEqual(forked, { id: forked.id, created: true, repeats });
  await server.runDue(worker(handler));
  assert.deepEqual(paid, [1, 2, 3, 2, 3]);
  for (const [job, expected] of [
    [forked, ["old 1", "new 2", "new 3"]],
    [original, ["old 1", "old 2", "old 3"]],
  ]) {
    assert.deepEqual(await client.result(job), expected);
    const events = (await all(client.stream(job))).filter(({ type }) => type === "data");
    assert.deepEqual(
      events.map(({ value }) => value),
      expected,
    );
  }
  const [old, fresh] = [await client.job(original), await client.job(forked)];
  assert.deepEqual([old.forkOf, old.forks], [undefined, [forked.id]]);
  assert.deepEqual([fresh.forkOf, fresh.forks], [{ id: original.id, step: "llm-2" }, []]);
  assert.deepEqual([fresh.key, fresh.metadata], [undefined, { customer: "acme" }]);
});

test("a fork's payload is the original's unless it is given, and a ref validates it", async () => {
  const { client, queue, drain } = fixture(server);
  const chat = defineJob({ name: "chat", queue: queue.name, schema: z.string().nullable() });
  const original = await client.enqueue(chat, "old", { key: "chat 1" });
  await drain(agent().handler);
  const fork = (options) => client.fork(chat.ref("chat 1"), { fromStep: "llm-1", ...options });
  for (const [options, expected] of [
    [{}, "old"],
    [{ payload: undefined }, "old"],
    [{ payload: null }, null],
    [{ payload: "" }, ""],
  ])
    assert.equal((await client.job(await fork(options))).payload, expected);
  await assert.rejects(fork({ payload: 7 }), /ValidationError: payload of chat is invalid/);
  await assert.rejects(fork({ fromStep: undefined }), /ValidationError: fromStep/);
  await assert.rejects(fork({ dryRun: "yes" }), /ValidationError: dryRun/);
  await assert.rejects(fork({ from: "llm-1" }), /unknown option/);
  await assert.rejects(fork({ fromStep: "llm-9" }), { name: "ApiError", message: /llm-9/ });
  assert.equal((await client.job(original)).forks.length, 4);
});

test("neither a lost answer nor a repeated key adds a second fork", async (context) => {
  const proxy = await startProxy(context, server, first("lose", "fork"));
  const { client, queue, drain } = fixture(proxy);
  const original = await queue.enqueue("old");
  await drain(agent().handler);
  const retried = await client.fork(original, { fromStep: "llm-3" });
  assert.equal(proxy.sent("fork").length, 2);
  const keyed = () => client.fork(original, { fromStep: "llm-3", idempotencyKey: "für (1)" });
  const [one, again] = [await keyed(), await keyed()];
  assert.deepEqual([one.created, again], [true, { ...one, created: false }]);
  assert.deepEqual((await client.job(original)).forks, [retried.id, one.id]);
});

test("with encryption, steps are decrypted, and a fork's payload is encrypted", async () => {
  const own = fixture(server, { middleware: [encryption({ keys: randomBytes(32).toString("base64") })] });
  const { client, drain } = own;
  const added = await runVaried(own);
  assert.deepEqual(rowsOf(await client.steps(added)), VARIED);
  const [pay, declined, , approval, inbox] = await server.client.steps(added);
  for (const stored of [pay.value, declined.failures[0].details, approval.value, ...inbox.value])
    assert.deepEqual(Object.keys(stored), ["acta.encrypted"]);

  const fork = () => client.fork(added, { fromStep: "inbox", payload: "new", idempotencyKey: "once" });
  const forked = await fork();
  assert.equal((await fork()).id, forked.id);
  await drain(varied);
  assert.equal(await client.result(forked), "new");
  assert.deepEqual(Object.keys((await client.job(forked)).raw.payload), ["acta.encrypted"]);
  assert.deepEqual(rowsOf(await client.steps(forked)).slice(0, 4), VARIED.slice(0, 4));
  await assert.rejects(server.client.fork(added, { fromStep: "inbox", payload: "plain" }), /payload is encrypted/);
});

for (const encrypts of [false, true]) {
  test(`only a new payload passes the enqueue hooks${encrypts ? ", before its encryption" : ""}`, async () => {
    const seen = [];
    const wrapping = {
      async enqueue({ queue, items: [item] }, next) {
        if (item.payload === "forbidden") throw new Error("not allowed");
        const given = [queue, item.name, { ...item.metadata }];
        item.metadata.last = item.payload;
        item.payload = { wrapped: item.payload };
        const [{ id }] = await next();
        seen.push([...given, id]);
      },
      handle(job, next) {
        job.payload = job.payload.wrapped;
        return next();
      },
    };
    const keys = randomBytes(32).toString("base64");
    const middleware = encrypts ? [wrapping, encryption({ keys })] : [wrapping];
    const { client, queue, drain } = fixture(server, { middleware });
    await queue.enqueue("old", { name: "chat", key: "chat" });
    await drain(agent().handler);
    const fork = (options) => client.fork("chat", { fromStep: "llm-3", queue: queue.name, ...options });
    await fork({ payload: "dry", dryRun: true });
    await assert.rejects(fork({ payload: "forbidden" }), /not allowed/);
    const [fresh, inherited] = [await fork({ payload: "new" }), await fork()];
    await drain(agent().handler);
    assert.deepEqual([(await client.result(fresh))[2], (await client.result(inherited))[2]], ["new 3", "old 3"]);
    assert.deepEqual(seen.slice(1), [[queue.name, "chat", { last: "old" }, fresh.id]]);
    const jobs = await all(queue.find());
    assert.deepEqual(
      jobs.map(({ metadata }) => metadata.last),
      ["old", "old", "old"],
    );
  });
}
