// After a failover behind a TCP forwarder, the old connections stay open but never answer.

import assert from "node:assert/strict";
import { startProxy } from "./proxy.mjs";
import { all, fakeClientTimeouts, fixture, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const NEVER = new Promise(() => {});

/** A client with several idle connections. After `failOver`, a request on one of them moves the clock by `silenceMs`. */
async function pooled(context, silenceMs, options) {
  let silent = new Set();
  const stuck = [];
  const proxy = await startProxy(context, server, ({ socket, route }) => {
    if (!silent.has(socket)) return undefined;
    // A heartbeat comes at any time, and would move the clock under another request.
    if (route === "heartbeat") return NEVER;
    stuck.push(route);
    context.mock.timers.tick(silenceMs);
    return NEVER;
  });
  const given = fixture(proxy, options);
  const jobs = await Promise.all(Array.from({ length: 5 }, () => given.queue.enqueue(1, { attachments: FILES })));
  fakeClientTimeouts(context);
  // Lets the pauses between tries pass.
  const ticking = setInterval(() => context.mock.timers.tick(5), 5);
  context.after(() => clearInterval(ticking));
  const failOver = () => (silent = new Set(proxy.requests.map(({ socket }) => socket)));
  return { ...given, proxy, job: jobs[0], stuck, failOver };
}

const FILES = [{ name: "a", data: Buffer.from("1") }];

for (const [name, call] of Object.entries({
  read: ({ client, job }) => client.job(job),
  enqueue: ({ queue }) => queue.enqueue(),
  upload: ({ queue }) => queue.enqueue(1, { attachments: FILES }),
  schedule: ({ queue }) => queue.schedule("s", { schedule: "@yearly" }),
})) {
  test(`one ${name} gets past all silent connections within the default timeout`, async (context) => {
    const given = await pooled(context, 20_000, { timeout: undefined });
    given.failOver();
    await call(given);
    assert.equal(given.stuck.length, 1);
  });
}

test("a call that times out leaves no silent connection for the next", async (context) => {
  const { client, job, failOver } = await pooled(context, 2000, { timeout: 2000 });
  failOver();
  await assert.rejects(client.job(job), { name: "TimeoutError" });
  await client.job(job);
});

for (const [name, act] of Object.entries({
  settle: () => undefined,
  log: (job) => job.log("line"),
  spawn: (job) => job.spawn("more", [{}], { queue: "plain/children", detached: true }),
  download: (job) => job.attachments.bytes("a"),
})) {
  test(`a worker's ${name} gets past all silent connections within 30 s`, async (context) => {
    const { drain, queue, proxy, stuck, failOver } = await pooled(context, 30_000, { timeout: Infinity });
    let runs = 0;
    const handler = async (job) => {
      if (runs++ > 0) return;
      // An answer that is on its way would put an old connection back into the pool.
      while (!proxy.sent("heartbeat")[0]?.applied) await new Promise(setImmediate);
      await all(queue.find());
      failOver();
      await act(job);
    };
    await drain(handler, { lease: "10m" });
    const states = (await all(queue.find())).map(({ state }) => state);
    assert.deepEqual([states, stuck.length], [Array(5).fill("succeeded"), 1]);
  });
}
