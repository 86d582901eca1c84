// Enqueues in a transaction of the database that holds the ledger.

import assert from "node:assert/strict";
import { defineJob, TimeoutError } from "acta-client";
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";
import { z } from "zod";
import { connect, ddl, migrate, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { all, fixture, gate, sharedServer, test, unique } from "./support.mjs";
import { TRANSACTIONS } from "./transactions.mjs";

const url = await postgresDatabase();
const server = await sharedServer({ args: await migrate(url) });

for (const [driver, transaction] of Object.entries(TRANSACTIONS)) {
  test(`with ${driver}, a job commits or rolls back with the transaction, without HTTP`, async (context) => {
    const database = await connect(context, url);
    const { client, queue, drain } = fixture(server, { queue: unique() });
    const proxy = await startProxy(context, server);
    const offline = fixture(proxy).client;
    const ship = defineJob({ name: "ship", queue: queue.name.split("/")[1], schema: z.any() });
    const rollBack = (connection) => offline.enqueue(ship, "lost", { connection }).then(() => assert.fail("roll back"));
    await assert.rejects(transaction(database, rollBack), /roll back/);

    const payload = { id: 2n ** 62n, text: "'\"\\ \0 😀 $1 ?" };
    const added = await transaction(database, async (connection) => {
      const job = await offline.enqueue(ship, payload, { connection, wake: true });
      await assert.rejects(client.job(job), { code: "not-found" });
      return job;
    });
    assert.deepEqual([added.created, proxy.requests], [true, []]);
    assert.equal((await drain((job) => job.payload)).states.succeeded, 1);
    assert.deepEqual(await client.result(added), payload);
  });
}

test("options mean what they mean over HTTP, and durations count from the database's clock", async (context) => {
  const connection = await connect(context, url);
  const { client, queue } = fixture(server);
  const realNowMs = Date.now();
  const settings = {
    priority: 9,
    lease: 90_000,
    attemptTimeout: "5m",
    backoff: { initial: 10, max: "1s" },
    scheduledAt: new Date(1000),
  };
  const items = [
    { key: "k", unique: true, whileLive: true, ref: "first", runAt: "1h", expiresAt: "2h", ...settings },
    { after: "first", always: true },
  ];
  await queue.enqueue(0, { connection });
  const clock = context.mock.method(Date, "now", () => 0);
  const [one, two] = await queue.enqueueMany(items, { connection });
  clock.mock.restore();
  const job = await client.job(one);
  assert.deepEqual([job.payload, job.raw.dedupKey, job.raw.priority, job.raw.timeout], [null, "k", 9, "5m"]);
  assert.ok(job.runAt - realNowMs > 3_000_000);
  assert.deepEqual((await client.job(two)).after, [one.id]);
  const again = (options) => queue.enqueue(2, { key: "k", unique: true, connection, ...options });
  assert.deepEqual(await again(), { id: one.id, created: false, payloadDiffers: true, replaced: false });
  assert.equal((await again({ onDuplicate: "replace" })).replaced, true);
  await assert.rejects(again({ idempotencyKey: "k" }), /use dedupKey/);
});

test("wake notifies at the commit, and only on request", async (context) => {
  const [connection, listener] = [await connect(context, url), await connect(context, url)];
  const [quiet, loud] = [fixture(server), fixture(server, { wake: true })];
  const heard = gate();
  listener.on(
    "notification",
    ({ payload }) => [quiet, loud].some(({ queue }) => queue.name.endsWith(payload)) && heard.open(payload),
  );
  await listener.query("LISTEN acta");
  for (const { queue } of [quiet, loud]) await queue.enqueue(1, { connection });
  assert.equal(`plain/${await heard.opened}`, loud.queue.name);
});

test("a pool is refused, and its clients are not", async () => {
  const pool = new pg.Pool({ connectionString: url });
  const { queue } = fixture(server);
  await assert.rejects(queue.enqueue(1, { connection: pool }), /pool\.connect\(\)/);
  for (const connection of [null, {}, { query() {} }])
    await assert.rejects(async () => queue.enqueue(1, { connection }), /connection must be/);
  const connection = await pool.connect();
  await queue.enqueue(1, { connection }).finally(() => connection.release());
  await queue.enqueue(2, { connection: drizzle(pool) });
  await pool.end();
  assert.equal((await all(queue.find())).length, 2);
});

test("a role without access to the ledger is told the fix, and can use an outbox", async (context) => {
  const connection = await connect(context, url);
  const role = unique("role");
  await connection.query(`BEGIN; ${await ddl("postgres", "--table", "shop.jobs")}; CREATE ROLE ${role};
    GRANT USAGE ON SCHEMA shop TO ${role}; GRANT INSERT ON shop.jobs TO ${role}; SET ROLE ${role}`);
  assert.deepEqual(await fixture(server, { outbox: "shop.jobs" }).queue.enqueue(1, { connection }), { id: undefined });
  await assert.rejects(fixture(server).queue.enqueue(1, { connection }), /acta\.grant_to/);
  await connection.query("ROLLBACK");
});

test("no statement follows a timeout", async (context) => {
  const database = await connect(context, url);
  const resume = gate();
  const statements = [];
  const query = (...args) => statements[statements.push(resume.opened.then(() => database.query(...args))) - 1];
  await assert.rejects(
    fixture(server).queue.enqueue(1, { connection: { dialect: "postgres", query }, timeout: 10 }),
    TimeoutError,
  );
  resume.open();
  await statements[0];
  await database.query("SELECT");
  assert.equal(statements.length, 1);
});

test("a signal commits or rolls back with the transaction", async (context) => {
  const database = await connect(context, url);
  const { client, queue } = fixture(server);
  const ship = defineJob({ name: "ship", queue: queue.name });
  const added = await client.enqueue(ship, null, { key: "order 7" });
  const lose = (connection) => client.signal(ship.ref(added.id), "paid", 1, { connection }).then(() => assert.fail());
  await assert.rejects(TRANSACTIONS.pg(database, lose), assert.AssertionError);
  await TRANSACTIONS.pg(database, async (connection) => {
    assert.throws(() => client.signal(added, "paid", 2, { connection }), /needs the option queue/);
    await client.signal(ship.ref("order 7"), "paid", 2n ** 62n, { connection, wake: true });
    assert.deepEqual(await client.unreadSignals(added), []);
  });
  assert.deepEqual(await client.unreadSignals(added), [{ name: "paid", payload: 2n ** 62n }]);
});
