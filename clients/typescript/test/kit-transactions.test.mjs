// The test kit beside a developer's real ledger or outbox, which must get nothing from a test.

import assert from "node:assert/strict";
import { join } from "node:path";
import { Client, defineJob } from "acta-client";
import Sqlite from "better-sqlite3";
import { drizzle as drizzleSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import { connect, ddl, migrate, mysqlDatabase, postgresDatabase } from "./databases.mjs";
import { startProxy } from "./proxy.mjs";
import { BINARY, execute, node, program, start, temporaryFolder, test } from "./support.mjs";

const charge = defineJob({ name: "charge", queue: "plain/orders" });
const LEDGER = await postgresDatabase();
await migrate(LEDGER);

async function ownServer(context, options) {
  const server = await start(options);
  context.after(server.stop);
  return server;
}

async function assertLedgerIsEmpty(client) {
  assert.deepEqual((await client.query("SELECT id FROM acta.jobs")).rows, []);
}

/** Whether a developer's relay finds a job in this outbox. */
async function realRelayDelivers(context, url) {
  const ledger = ["--root", temporaryFolder(context), "--provider", "sqlite"];
  await execute(BINARY, [...ledger, "outbox", "relay", "--source", url, "--until-idle"]);
  return (await execute(BINARY, [...ledger, "jobs", "list", "--json"])).stdout.includes("charge");
}

async function onPostgres(context, url) {
  const client = await connect(context, url);
  const connections = [client, drizzlePostgres(client)];
  return { url, client, connections, run: (sql) => client.query(sql), query: (...all) => client.query(...all) };
}

const SHOPS = {
  ledger: (context) => onPostgres(context, LEDGER),
  postgres: async (context) => onPostgres(context, await postgresDatabase(context)),
  async mysql(context) {
    const { connection, url } = await mysqlDatabase(context);
    const query = (...all) => connection.query(...all);
    return { url, connections: [drizzleMysql(connection)], run: query, query };
  },
  sqlite(context) {
    const file = join(temporaryFolder(context), "shop.db");
    const database = new Sqlite(file);
    context.after(() => database.close());
    const query = (sql, parameters) => database.prepare(sql).run(...parameters);
    return { url: `sqlite:${file}`, connections: [drizzleSqlite(database)], run: (sql) => database.exec(sql), query };
  },
};

for (const [place, open] of Object.entries(SHOPS)) {
  const [full, hasLedger] = [place === "mysql", place === "ledger"];
  const dialect = hasLedger ? "postgres" : place;

  async function openShop(context) {
    const shop = await open(context);
    if (!hasLedger) await shop.run(await ddl(dialect));
    return { ...shop, opaque: { dialect, query: shop.query } };
  }

  test(`${place}: a signal reaches the job of its own transaction at the commit`, { full }, async (context) => {
    const { connections, run } = await openShop(context);
    const [client, [connection]] = [new Client({ url: (await ownServer(context)).url }), connections];
    await run("BEGIN");
    const { id = "order 7" } = await client.enqueue(charge, null, { key: "order 7", connection });
    await client.signal(charge.ref(id), "paid", 1, { connection });
    await run("SAVEPOINT lost");
    await client.signal(charge.ref(id), "paid", 2, { connection });
    await run("ROLLBACK TO SAVEPOINT lost");
    await run("COMMIT");
    assert.deepEqual(await client.unreadSignals("order 7"), [{ name: "paid", payload: 1 }]);
  });

  test(`${place}: what commits reaches only the test's ledger, and can skip time`, { full }, async (context) => {
    const { url, client, connections, opaque, run } = await openShop(context);
    const createdBefore = new Client();
    for (const connection of [...connections, opaque]) {
      const server = await ownServer(context, { database: connection === opaque ? url : undefined });
      const order = (payload) => createdBefore.enqueue(charge, payload, { connection });
      await run("BEGIN");
      await order("rolled back");
      await run("ROLLBACK");
      await run("BEGIN");
      const added = await order("first");
      await run("SAVEPOINT outside");
      await run("SAVEPOINT inside");
      await order("released, and then rolled back");
      await run("RELEASE SAVEPOINT inside");
      await run("ROLLBACK TO SAVEPOINT outside");
      await order("second");
      await assert.rejects(server.assertEnqueued(charge), /has not committed/);
      await run("COMMIT");

      if (hasLedger) await assertLedgerIsEmpty(client);
      else assert.equal(await realRelayDelivers(context, url), false);
      const [first, second] = await server.assertEnqueued(charge, { count: 2 });
      assert.deepEqual(
        [first.payload, second.payload, added.id],
        ["first", "second", hasLedger ? first.id : undefined],
      );
      const worker = server.client.worker(charge.queue).handle(charge, async (job) => {
        await job.sleep("14d", { step: "trial" });
        return job.id;
      });
      await server.skipUntilFinished(first, worker);
      assert.equal(await server.client.result(first), first.id);
      await server.stop();
      if (client && !hasLedger) assert.deepEqual((await run("SELECT id FROM acta_outbox")).rows, []);
    }
  });

  test(`${place}: a step is saved in the test's ledger only if its transaction commits`, { full }, async (context) => {
    const { url, client, connections, opaque, run } = await openShop(context);
    const server = await ownServer(context, { database: url });
    for (const connection of [...connections, opaque]) {
      const calls = [];
      const step = (job, name, work) =>
        job.step(name, async () => (calls.push(name), (await work?.(), name)), { connection });
      const until = async (end, work) => (await run("BEGIN"), work().finally(() => run(end)));
      const workerOf = (handler) => server.client.worker(charge.queue).handle(charge, handler);

      const added = await server.client.enqueue(charge, null);
      const worker = workerOf(async (job) => {
        await until("ROLLBACK", () => step(job, "reserve"));
        await until("COMMIT", async () => {
          await step(job, "reserve", () => step(job, "nested"));
          await assert.rejects(
            step(job, "failing", () => step(job, "undone").then(assert.fail)),
            /undone/,
          );
        });
        await job.sleep("14d", { step: "trial" });
        const shipped = await until("COMMIT", async () => [await step(job, "ship"), await step(job, "ship")]);
        return [...shipped, await until("COMMIT", () => step(job, "ship"))];
      });
      await server.skipUntilFinished(added, worker);
      assert.deepEqual(await server.client.result(added), ["ship", "ship", "ship"]);
      assert.equal(calls.join(), "reserve,reserve,nested,failing,undone,ship,ship,ship");

      await server.client.enqueue(charge, null);
      const cancel = (job) =>
        until("COMMIT", () => step(job, "cancel", () => server.client.cancel(job)).catch(Boolean));
      assert.equal((await server.runDue(workerOf(cancel)))[0].outcome, "cancelled");

      const assertFails = async (handler, error) => {
        await server.client.enqueue(charge, null, { maxAttempts: 1 });
        await assert.rejects(server.runDue(workerOf(handler)), error);
      };
      await assertFails((job) => until("ROLLBACK", () => step(job, "lost")), { code: "uncommitted" });
      await server.client.enqueue(charge, null);
      const skipping = workerOf(async (job) => {
        for (const end of [job.fence === 1 ? "ROLLBACK" : "COMMIT", "COMMIT"]) await until(end, () => step(job, "pay"));
        await job.sleep("1h", { step: "rest" });
      });
      await assert.rejects(server.skip("2h", skipping), /"pay" was called again after its transaction was rolled back/);
      const lost = await server.client.enqueue(charge, null, { maxAttempts: 2 });
      const goOn = (job) => until("ROLLBACK", () => step(job, "card")).then(() => job.step("invoice", () => 1));
      await assert.rejects(server.runDue(workerOf(goOn)), { code: "uncommitted" });
      assert.equal((await server.client.job(lost)).state, "failed");
      await assertFails((job) => until("SELECT 1", () => step(job, "early", () => run("COMMIT"))), /ended before the/);
      // A query function cannot tell whether SQLite has a transaction.
      if (dialect !== "sqlite" || connection !== opaque)
        await assertFails((job) => step(job, "outside"), /no open transaction/);
    }
    if (hasLedger) await assertLedgerIsEmpty(client);
    else assert.equal(await realRelayDelivers(context, url), false);
  });

  test(`${place}: a query function is refused without the database's URL`, { full }, async (context) => {
    const { url, client, opaque, run } = await openShop(context);
    if (!hasLedger) {
      await run("INSERT INTO acta_outbox (namespace, name, payload) VALUES ('plain/orders', 'charge', '0')");
      assert.equal(await realRelayDelivers(context, url), true);
    }
    const server = await ownServer(context);
    const order = async () => server.client.enqueue(charge, 1, { connection: opaque });
    await assert.rejects(order, /startServer\(\{ database/);
    if (hasLedger) await assertLedgerIsEmpty(client);
    else assert.equal(await realRelayDelivers(context, url), false);
  });

  if (hasLedger) continue;
  test(`${place}: a query function leaves no job in an outbox that no relay has used`, { full }, async (context) => {
    const { url, opaque, run } = await openShop(context);
    const server = await ownServer(context, { otherServers: undefined });
    await server.client.enqueue(charge, "test", { connection: opaque, lane: "one", dedupKey: "one" });
    await assert.rejects(server.assertEnqueued(charge), /startServer\(\{ database/);
    await server.stop();
    assert.equal(await realRelayDelivers(context, url), false);
    await run("INSERT INTO acta_outbox (namespace, name, payload, lane) VALUES ('plain/orders', 'charge', '0', 'one')");
    assert.equal(await realRelayDelivers(context, url), true);
  });
}

test("a SQLite query function that returns rows needs no URL", async (context) => {
  const database = new Sqlite(join(temporaryFolder(context), "shop.db")).exec(await ddl("sqlite"));
  context.after(() => database.close());
  const query = (sql, values) => {
    const statement = database.prepare(sql);
    return statement.reader ? statement.all(values) : statement.run(values);
  };
  const client = new Client({ url: `sqlite:${join(temporaryFolder(context), "real.db")}` });
  for (const each of [query, async (...all) => query(...all)]) {
    const server = await ownServer(context, { otherServers: undefined });
    for (const end of ["ROLLBACK", "COMMIT"]) {
      database.exec("BEGIN");
      const added = client.enqueue(charge, end, { connection: { dialect: "sqlite", query: each } });
      // A synchronous transaction cannot wait for the enqueue.
      if (each !== query) await added;
      database.exec(end);
      await added;
    }
    assert.equal((await server.assertEnqueued(charge, { count: 1 }))[0].payload, "COMMIT");
    await server.stop();
    assert.deepEqual(database.prepare("SELECT id FROM acta_outbox").all(), []);
  }
});

test("ids, dependencies and duplicates work as in the real ledger", async (context) => {
  const [{ client, assertEnqueued }, connection] = [await ownServer(context), await connect(context, LEDGER)];
  const queue = client.queue("plain/flow");
  const earlier = await queue.enqueue(1, { dedupKey: "earlier" });
  await connection.query("BEGIN");
  const items = [{ ref: "first", dedupKey: "once" }, { after: "first" }];
  const [first, second] = await queue.enqueueMany(items, { connection });
  const third = await queue.enqueue(null, { after: [second, earlier], connection });
  assert.deepEqual(await queue.enqueue(null, { dedupKey: "once", connection }), { ...first, created: false });
  const duplicate = await queue.enqueue(2, { dedupKey: "earlier", connection });
  assert.deepEqual(duplicate, { ...earlier, created: false, payloadDiffers: true });
  await assert.rejects(client.job(first), { code: "not-found" });
  await connection.query("COMMIT");
  assert.deepEqual((await client.job(second)).after, [first.id]);
  assert.deepEqual((await client.job(third)).after, [second.id, earlier.id]);
  await assertEnqueued(queue, { count: 4 });

  await queue.enqueue(null, { after: "unknown", connection });
  await assert.rejects(assertEnqueued(queue), /refused.*plain\/flow.*unknown/);
  await assertLedgerIsEmpty(connection);
});

test("a waiting worker gets the job", async (context) => {
  const [{ client }, connection] = [await ownServer(context), await connect(context, LEDGER)];
  const worker = client.worker(charge.queue, { handleSignals: false });
  let running;
  const payload = new Promise((resolve) => (running = worker.handle((job) => resolve(job.payload)).run()));
  await client.enqueue(charge, 7, { connection });
  assert.equal(await payload, 7);
  await Promise.all([worker.stop(), running]);
});

test("an isolation level that the real ledger refuses fails the test", async (context) => {
  const [{ client }, connection] = [await ownServer(context), await connect(context, LEDGER)];
  await connection.query("BEGIN ISOLATION LEVEL REPEATABLE READ");
  await assert.rejects(client.enqueue(charge, 7, { connection }), /this one is REPEATABLE READ/);
  await connection.query("ROLLBACK");
});

test("a database in memory delivers at its commit", async (context) => {
  const server = await ownServer(context);
  const database = new Sqlite(":memory:").exec(await ddl("sqlite"));
  for (const end of ["ROLLBACK", "COMMIT"]) {
    database.exec("BEGIN");
    await server.client.enqueue(charge, end, { connection: drizzleSqlite(database) });
    await server.assertEnqueued(charge, { count: 0 });
    database.exec(end);
  }
  assert.equal((await server.assertEnqueued(charge, { count: 1 }))[0].payload, "COMMIT");
});

test("a client of the developer's own server reads, but writes only after the test", async (context) => {
  // The proxy stands for a real server: its address is not that of a test server.
  const real = await ownServer(context);
  process.env.ACTA_URL = (await startProxy(context, real)).url;
  context.after(() => delete process.env.ACTA_URL);
  const client = new Client();
  const server = await ownServer(context);
  await assert.rejects(client.enqueue(charge, 1), /real ledger.*ACTA_URL/);
  await assert.rejects(client.schedule(charge, "daily", { schedule: "0 0 * * *", payload: 1 }), /real ledger/);
  assert.deepEqual(await client.schedules(), []);
  await server.stop();
  await client.enqueue(charge, 1);
  await real.assertEnqueued(charge, { count: 1 });
});

test("a client with a URL of its own is refused, unless the test allows it", async (context) => {
  const real = await ownServer(context);
  const { url } = await startProxy(context, real);
  const client = new Client({ url });

  const lenient = await ownServer(context, { otherServers: "allow" });
  for (const payload of [1, 2]) await client.enqueue(charge, payload);
  await lenient.stop();

  const strict = await ownServer(context, { otherServers: undefined });
  await assert.rejects(client.enqueue(charge, 3), /would write to the real ledger.*otherServers: "allow"/);
  const source = `import { Client } from "acta-client"; await new Client({ url: "${url}" }).queue("q").enqueue(4);`;
  const child = program(context, source);
  await child.ended;
  assert.match(child.stderr, /would write to the real ledger/);
  assert.deepEqual(await client.schedules(), []);
  await new Client({ url: real.url }).enqueue(charge, 5);
  await strict.stop();
  await real.assertEnqueued(charge, { count: 3 });
  await assert.rejects(start({ otherServers: true }), /otherServers must be/);
});

test("a test server on PostgreSQL also keeps other clients from their ledgers", async (context) => {
  const url = await postgresDatabase(context);
  const server = await ownServer(context, { args: await migrate(url), otherServers: undefined });
  const [client, connection] = [new Client({ url: LEDGER }), await connect(context, LEDGER)];
  await assert.rejects(client.enqueue(charge, 1), /would write to the real ledger/);
  await client.enqueue(charge, 2, { connection });
  await assertLedgerIsEmpty(connection);

  const source = `import { Client } from "acta-client"; await new Client().queue("q").enqueue(3, { name: "own" });`;
  await program(context, source, { ACTA_URL: url, ACTA_ORCHESTRATOR: BINARY }).ended;
  for (const job of [charge, "own"]) await server.assertEnqueued(job, { count: 1 });
});

test("a child process is part of the test", async (context) => {
  const server = await ownServer(context);
  const source = `
    import { Client } from "acta-client";
    import pg from "pg";
    const connection = new pg.Client(process.env.SHOP);
    await connection.connect();
    console.log((await new Client().queue("plain/orders").enqueue(1, { name: "charge", connection })).id);
    await connection.end();`;
  const child = program(context, source, { SHOP: LEDGER, ACTA_URL: server.url });
  assert.deepEqual(await child.ended, [0, null], child.stderr);
  assert.equal((await server.assertEnqueued(charge))[0].id, child.stdout.trim());
  await assertLedgerIsEmpty(await connect(context, LEDGER));
});

test("a server on PostgreSQL takes only its own database for the test's", async (context) => {
  const url = await postgresDatabase(context);
  const server = await ownServer(context, { args: await migrate(url) });
  const [own, other] = [await connect(context, url), await connect(context, LEDGER)];
  const { id } = await server.client.enqueue(charge, 1, { connection: own });
  assert.deepEqual((await own.query("SELECT id FROM acta.jobs")).rows, [{ id }]);
  await server.client.enqueue(charge, 2, { connection: other });
  await server.assertEnqueued(charge, { count: 2 });
  await assertLedgerIsEmpty(other);
});

test("a step needs neither a ledger nor an outbox on PostgreSQL, and is seen from a child process", async (context) => {
  const [server, url] = [await ownServer(context), await postgresDatabase(context)];
  const connection = await connect(context, url);
  await connection.query("CREATE TABLE writes (job text, what text)");
  const queue = server.client.queue("plain/isolated");
  const added = await queue.enqueue("crash after the commit", { maxAttempts: 2, backoff: "none" });
  const child = node(context, ["test/programs/transactional.mjs"], {
    ACTA_URL: server.url,
    QUEUE: queue.name,
    SHOP: url,
  });
  assert.deepEqual(await child.ended, [0, null], child.stderr);
  assert.equal((await server.client.job(added)).state, "succeeded");
  assert.deepEqual((await connection.query("SELECT what FROM writes")).rows, [{ what: "charge 1" }]);
});

test("a server on PostgreSQL saves a step in its own database with the real functions", async (context) => {
  const url = await postgresDatabase(context);
  const [{ client, runDue }, connection] = [
    await ownServer(context, { args: await migrate(url) }),
    await connect(context, url),
  ];
  await client.enqueue(charge, 1);
  let refusal;
  const worker = client.worker(charge.queue).handle(charge, async (job) => {
    await connection.query("BEGIN");
    await job.step("early", () => connection.query("COMMIT").catch(({ code }) => (refusal = code)), { connection });
  });
  await assert.rejects(runDue(worker), { code: "transaction-ended" });
  assert.equal(refusal, "ACTA4");
});
