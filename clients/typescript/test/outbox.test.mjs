// Enqueues through an outbox table, which the real relay then delivers.

import assert from "node:assert/strict";
import { join } from "node:path";
import { defineJob, ValidationError } from "acta-client";
import Sqlite from "better-sqlite3";
import { drizzle as drizzleSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import { drizzle as drizzleAsyncSqlite } from "drizzle-orm/sqlite-proxy";
import { z } from "zod";
import { connect, ddl, mysqlDatabase, postgresDatabase } from "./databases.mjs";
import { all, fixture, orchestrator, sharedServer, test, unique } from "./support.mjs";

const server = await sharedServer();

function sqliteDatabase(context) {
  const file = join(server.root, `${unique()}.db`);
  const database = new Sqlite(file);
  context.after(() => database.close());
  const query = (sql, parameters) => database.prepare(sql).run(...parameters);
  return { database, url: `sqlite:${file}`, query };
}

const DATABASES = {
  async postgres(context) {
    const url = await postgresDatabase(context);
    const client = await connect(context, url);
    return { url, run: (sql) => client.query(sql), connections: [client, drizzlePostgres(client)] };
  },
  async mysql(context) {
    const { connection, url } = await mysqlDatabase(context);
    const prepared = { dialect: "mysql", query: (sql, parameters) => connection.execute(sql, parameters) };
    return { url, run: (sql) => connection.query(sql), connections: [prepared, drizzleMysql(connection)] };
  },
  sqlite(context) {
    const { database, url, query } = sqliteDatabase(context);
    const asynchronous = drizzleAsyncSqlite(async (sql, parameters) => (query(sql, parameters), { rows: [] }));
    return {
      url,
      run: (sql) => database.exec(sql),
      connections: [{ dialect: "sqlite", query }, drizzleSqlite(database), asynchronous],
    };
  },
};

for (const [dialect, open] of Object.entries(DATABASES)) {
  const full = dialect === "mysql";
  test(`${dialect}: committed jobs arrive in order, with their options`, { full }, async (context) => {
    const { url, run, connections } = await open(context);
    await run(await ddl(dialect));
    for (const connection of connections) {
      const { queue } = fixture(server, { queue: unique() });
      const dependency = await fixture(server).queue.enqueue();
      await run("BEGIN");
      await queue.enqueue("lost", { connection });
      await run("ROLLBACK");

      const payload = { id: 2n ** 62n, text: "'\"\\ \0 😀 $1 ?" };
      const settings = {
        lease: 90_000,
        attemptTimeout: "5m",
        maxAttempts: 2,
        backoff: "none",
        scheduledAt: new Date(1000),
      };
      const options = {
        name: "ship",
        key: "ké",
        unique: true,
        whileLive: true,
        runAt: "1h",
        after: dependency,
        always: true,
        ...settings,
      };
      const numbers = Array.from({ length: 30 }, (_, index) => index);
      const startMs = Date.now();
      await run("BEGIN");
      assert.deepEqual(await queue.enqueue(payload, { ...options, connection, wake: true }), { id: undefined });
      await queue.enqueueMany([{}, ...numbers.map((number) => ({ payload: number, lane: "7" })), { dedupKey: "ké" }], {
        connection,
      });
      await run("COMMIT");
      await orchestrator(server, "outbox", "relay", "--source", url, "--until-idle");

      const jobs = (await all(queue.find())).reverse();
      assert.deepEqual(
        jobs.map((job) => job.payload),
        [payload, null, ...numbers],
      );
      const [{ name, key, after, maxAttempts, runAt, raw }] = jobs;
      assert.deepEqual(
        [name, key, after, maxAttempts, raw.timeout, jobs[2].lane],
        ["ship", "ké", [dependency.id], 2, "5m", "7"],
      );
      assert.ok(runAt - startMs > 3_000_000);
    }
  });

  test(`${dialect}: a missing table is explained, and a named one takes a large batch`, { full }, async (context) => {
    const { run, connections } = await open(context);
    const { queue } = fixture(server, { outbox: "order" });
    for (const connection of connections) {
      await run("BEGIN");
      await assert.rejects(
        async () => fixture(server).queue.enqueue(1, { connection }),
        new RegExp(`outbox ddl --for ${dialect}\``),
      );
      await assert.rejects(async () => queue.enqueue(1, { connection }), /--table order/);
      await run("SELECT 1");
      await run("ROLLBACK");
    }
    await run(await ddl(dialect, "--table", "order"));
    assert.equal((await queue.enqueueMany(Array(12_000).fill({}), { connection: connections[1] })).length, 12_000);
  });
}

test("what a relay would quarantine is refused at once", async () => {
  const connection = { dialect: "mysql", query: () => assert.fail("a statement ran") };
  const { queue } = fixture(server, { kind: "jobs" });
  const items = [
    ...[
      { name: "a b" },
      { key: "" },
      { lane: "a\nb" },
      { dedupKey: "é".repeat(257) },
      { key: "\ud800" },
      { key: 7 },
      { priority: 1 },
    ],
    ...[
      { payload: "x".repeat(2 ** 20) },
      { ref: "a" },
      { unique: true },
      { whileLive: true },
      { maxAttempts: 0 },
      { lease: 0 },
    ],
    ...[
      { onDuplicate: "replace" },
      { maxDelay: 0 },
      { always: true },
      { after: { id: undefined } },
      { traceparent: "00" },
    ],
    ...[
      { scheduledAt: "5m" },
      { runAt: "tomorrow" },
      { dedupKey: "k", onDuplicate: "replace", after: "id" },
      { backoff: "soon" },
    ],
  ];
  for (const item of items)
    await assert.rejects(queue.enqueueMany([{}, item], { connection }), ValidationError, Object.keys(item).join());
  assert.throws(() => fixture(server, { outbox: 'a"; DROP TABLE b' }), ValidationError);
});

test("a synchronous SQLite transaction holds its job, and an error rolls it back", async (context) => {
  const { database, query } = sqliteDatabase(context);
  database.exec(`${await ddl("sqlite")}; CREATE TABLE orders (id)`);
  const { client } = fixture(server);
  const define = (schema) => defineJob({ name: "ship", queue: "orders", schema });
  const counts = () =>
    ["orders", "acta_outbox"].map((table) => database.prepare(`SELECT count(*) FROM ${table}`).pluck().get());
  const transactions = [
    (work) => drizzleSqlite(database).transaction(work),
    (work) => database.transaction(work)({ dialect: "sqlite", query }),
  ];
  for (const transaction of transactions) {
    database.exec("DELETE FROM orders; DELETE FROM acta_outbox");
    const order = (job, payload, then) => {
      transaction((connection) => {
        database.exec("INSERT INTO orders VALUES (1)");
        void client.enqueue(job, payload, { connection });
        then?.();
      });
    };
    order(define(z.number()), 1);
    assert.deepEqual(counts(), [1, 1]);
    assert.throws(() => order(define(z.number()), 1, () => assert.fail("roll back")), /roll back/);
    assert.throws(() => order(define(z.number()), "one"), ValidationError);
    const keyless = defineJob({ name: "ship", queue: "orders", defaults: { whileLive: true } });
    assert.throws(() => order(keyless, 1), /whileLive needs a dedupKey, or a key and unique/);
    assert.throws(() => order(define(z.number().refine(async () => false)), 1), /asynchronous validator/);
    await new Promise(setImmediate);
    assert.deepEqual(counts(), [1, 1]);
  }
});

test("a signal in a synchronous transaction follows the job that it has staged", async (context) => {
  const { database, url, query } = sqliteDatabase(context);
  database.exec(await ddl("sqlite"));
  const [{ client, queue }, connection, key] = [fixture(server), { dialect: "sqlite", query }, unique("order")];
  database.transaction(() => {
    void queue.enqueue(null, { key, connection });
    void client.signal(key, "paid", 1, { queue: queue.name, connection });
  })();
  await orchestrator(server, "outbox", "relay", "--source", url, "--until-idle");
  assert.deepEqual(await client.unreadSignals(key), [{ name: "paid", payload: 1 }]);
});
