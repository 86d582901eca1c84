// A handler whose definition allows no retry, and jobs that have more attempts than that.

import assert from "node:assert/strict";
import { BusinessError, defineJob } from "acta-client";
import Sqlite from "better-sqlite3";
import { drizzle } from "drizzle-orm/better-sqlite3";
import { ddl } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { aborted, all, endsOf, fixture, node, sharedServer, test, unique } from "./support.mjs";

const server = await sharedServer();
const IDLE = { untilIdle: true };
const THRICE = { maxAttempts: 3, backoff: "none" };
const BY_NAME = { name: "pay", ...THRICE };

const define = (queue, defaults = { maxAttempts: 1 }) => defineJob({ name: "pay", queue: queue.name, defaults });
const decline = () => Promise.reject(new Error("declined"));

async function assertFailed(queue, attempts) {
  const jobs = await all(queue.find());
  assert.deepEqual(
    jobs.map((job) => [job.state, job.attempts]),
    attempts.map((count) => ["failed", count]),
  );
}

for (const [what, handler, options] of [
  ["an error", decline],
  ["a business error", () => Promise.reject(new BusinessError("declined"))],
  ["an error in a step", (job) => job.step("charge", decline)],
  ["a timeout", ({ signal }) => aborted(signal).then(decline), { attemptTimeout: "500ms" }],
]) {
  test(`${what} is final for a job that was added by name`, async () => {
    for (const defaults of [{ maxAttempts: 1 }, { retryable: false }]) {
      const { client, queue } = fixture(server, { kind: "jobs" });
      await queue.enqueue(null, { ...BY_NAME, ...options });
      await client.worker(queue).handle(define(queue, defaults), handler).run(IDLE);
      await assertFailed(queue, [1]);
    }
  });
}

test("a batch that throws is not run again", async () => {
  const { client, queue } = fixture(server);
  const jobs = await queue.enqueueMany([BY_NAME, BY_NAME]);
  await client.worker(queue).handleBatch(define(queue), { size: 2, wait: "10s" }, decline).run(IDLE);
  for (const job of jobs) assert.deepEqual(await endsOf(server, job), ["failed"]);
  await assertFailed(queue, [1, 1]);
});

test("an error or the death of a child process is final", async (context) => {
  const { queue } = fixture(server);
  await queue.enqueueMany(["throw", "die"].map((name) => ({ name, ...THRICE })));
  const running = node(context, ["test/programs/once.mjs", queue.name], { ACTA_URL: server.url });
  assert.equal((await running.ended)[0], 0, running.stderr);
  await assertFailed(queue, [1, 1]);
});

test("a job that was added through the definition keeps the attempts that its caller gave it", async () => {
  const raise = ({ items }, next) => (Object.assign(items[0], THRICE), next());
  for (const [defaults, options, middleware] of [
    [{ maxAttempts: 1 }, THRICE, []],
    [{ maxAttempts: 1 }, {}, [{ enqueue: raise }]],
    [{ retryable: false, ...THRICE }, { retryable: true }, []],
  ]) {
    const { client, queue } = fixture(server, { middleware });
    const pay = define(queue, defaults);
    await client.enqueue(pay, null, options);
    await client.worker(queue).handle(pay, decline).run(IDLE);
    await assertFailed(queue, [3]);
  }
});

test("only such a job or schedule is marked", async (context) => {
  for (const [defaults, options, expected] of [
    [{ maxAttempts: 1 }, THRICE, true],
    [{ maxAttempts: 1 }, {}, undefined],
    [{ retryable: false }, THRICE, undefined],
    [{ maxAttempts: 2 }, THRICE, undefined],
  ]) {
    const proxy = await startProxy(context, server);
    const { client, queue } = fixture(proxy);
    await client.enqueue(define(queue, defaults), null, options);
    await client.schedule(define(queue, defaults), unique(), { schedule: "@yearly", ...options });
    const [job, schedule] = proxy.requests.map(({ body }) => body);
    assert.deepEqual([job.items[0].typed, schedule.typed], [expected, expected]);
  }
});

test("an on-failure handler keeps its own attempts", async () => {
  const { client, queue } = fixture(server);
  const pay = define(queue);
  let calls = 0;
  const worker = client.worker(queue).handle(pay, decline);
  worker.onFailure(pay, () => (++calls === 1 ? decline() : undefined));
  await client.enqueue(pay);
  await server.skip("1h", worker, { recordFailures: true });
  assert.equal(calls, 2);
});

test("the test kit follows the same rule, also for a job from a transaction", async (context) => {
  const database = new Sqlite(":memory:").exec(await ddl("sqlite"));
  context.after(() => database.close());
  const { client, queue } = fixture(server);
  const pay = define(queue);
  await queue.enqueue(null, BY_NAME);
  await client.enqueue(pay, null, THRICE);
  await client.enqueue(pay, null, { ...THRICE, connection: drizzle(database) });
  await server.skip("1m", client.worker(queue).handle(pay, decline), { recordFailures: true });
  await assertFailed(queue, [3, 3, 1]);
});
