// A server or a ledger that is too old gives one error, which has the remedy.

import assert from "node:assert/strict";
import { connect, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy, startServerWithout } from "./proxy.mjs";
import { fixture, sharedServer, start, test } from "./support.mjs";

const server = await sharedServer();
const NEWER_SERVER = {
  name: "ApiError",
  message: /^this client needs a newer server; upgrade `orchestrator serve` at /,
};

test("a worker stops before it claims a job", async (context) => {
  const { client, queue } = fixture(await startServerWithout(context, server, "protocol"));
  const job = await queue.enqueue();
  for (const queues of [queue, [queue, `${queue.name}-other`]])
    await assert.rejects(client.worker(queues).handle(assert.fail).run({ untilIdle: true }), NEWER_SERVER);
  assert.equal((await client.job(job)).state, "ready");
});

test("a typed job or schedule is refused after one request", async (context) => {
  const proxy = await startProxy(context, await startServerWithout(context, server, "typed"));
  const { queue } = fixture(proxy);
  await assert.rejects(queue.enqueue(1, { typed: true }), NEWER_SERVER);
  await assert.rejects(queue.schedule("hourly", { schedule: "@every 1h", typed: true }), NEWER_SERVER);
  assert.deepEqual(
    proxy.requests.map(({ route }) => route),
    ["items", "hourly"],
  );
});

test("another refusal does not blame the version", async (context) => {
  const { queue } = fixture(await startServerWithout(context, server, "lane"));
  await assert.rejects(queue.enqueue(1, { lane: "north" }), { message: /^items\[0\]\.lane: / });
});

test("a transaction needs the format of the previous release", async (context) => {
  const url = await postgresDatabase(context);
  const own = await start({ args: await migrate(url) });
  try {
    const connection = await connect(context, url);
    const { queue } = fixture(own);
    await connection.query("UPDATE acta.ledger SET format = 18, oldest_format = 16");
    await assert.rejects(queue.enqueue("refused", { connection }), /too old .*`orchestrator migrate`/);
    await connection.query("UPDATE acta.ledger SET format = 19");
    await queue.enqueue("added", { connection });
    assert.equal((await connection.query("SELECT FROM acta.jobs")).rowCount, 1);
  } finally {
    await own.stop();
  }
});
