// Enqueues that share a request with one that an open PostgreSQL transaction blocks.

import assert from "node:assert/strict";
import { connect, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { all, fixture, sharedServer, test, unique } from "./support.mjs";

const url = await postgresDatabase();
const server = await sharedServer({ args: await migrate(url) });

const CALLERS = 21;
const LOCKS = { key: () => ({ key: "k", unique: true }), name: () => ({ name: unique("new") }) };
const isShared = ({ body }) => body?.items?.length > 1;

/** Takes a lock, and starts calls that share one request. Those at `places` need the lock. */
async function shareWithLocked(context, { lock, places, lane, faults = [], timeout }) {
  const proxy = await startProxy(context, server, (request) => (isShared(request) ? faults.shift() : undefined));
  const { queue } = fixture(proxy, timeout && { timeout });
  await queue.enqueueMany([{ payload: -1, lane }]);
  const connection = await connect(context, url);
  await connection.query("BEGIN");
  const options = lock();
  await queue.enqueue(null, { connection, ...options });

  // This call goes alone, and the others wait for it.
  const ahead = queue.enqueue(-1, { lane });
  const payloads = Array.from({ length: CALLERS }, (_, n) => n);
  const calls = payloads.map((n) => queue.enqueue(n, { lane, ...(places.includes(n) && options) }));
  const locked = Promise.allSettled(places.map((n) => calls[n]));
  await Promise.all([ahead, ...calls.filter((_, n) => !places.includes(n))]);
  assert.equal(proxy.requests.find(isShared).body.items.length, CALLERS);
  assert.ok(proxy.requests.length > CALLERS, "the lock did not split the request");

  const finish = async () => {
    await connection.query("ROLLBACK");
    await Promise.all(calls);
    const stored = (await all(queue.find())).map(({ payload }) => payload).filter((n) => n >= 0);
    assert.deepEqual(
      stored.sort((a, b) => a - b),
      payloads,
    );
  };
  return { locked, finish };
}

for (const [name, lock] of Object.entries(LOCKS)) {
  for (const place of [0, 10, 20]) {
    for (const lane of [undefined, "a"]) {
      const title = `a locked ${name} holds up only caller ${place} ${lane ? "of a lane" : "without a lane"}`;
      test(title, { full: place !== (name === "key" ? 0 : 10) }, async (context) => {
        const { finish } = await shareWithLocked(context, { lock, places: [place], lane });
        await finish();
      });
    }
  }
}

test("several locked callers do not hold up the rest of their lane", async (context) => {
  const { finish } = await shareWithLocked(context, { lock: LOCKS.name, places: [0, 1, 2], lane: "a" });
  await finish();
});

test("a lock holds up only its caller after a lost reply", async (context) => {
  const { finish } = await shareWithLocked(context, { lock: LOCKS.key, places: [0], faults: ["lose"] });
  await finish();
});

test("only the locked caller reaches a short timeout", { full: true }, async (context) => {
  const { locked } = await shareWithLocked(context, { lock: LOCKS.key, places: [0], timeout: "5s" });
  assert.equal((await locked)[0].reason.name, "TimeoutError");
});
