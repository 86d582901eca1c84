// With only a database URL, an outbox is relayed, or its enqueue is refused.

import assert from "node:assert/strict";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Client } from "acta-client";
import Sqlite from "better-sqlite3";
import { connect, ddl, mysqlDatabase, postgresDatabase } from "./databases.mjs";
import { application } from "./private.mjs";
import { eventually, start, test } from "./support.mjs";

const full = true;
const REFUSAL = /nothing would relay.*relay: "\w+:.*ACTA_RELAY.*relay: "elsewhere"/;
const WORKER = `await client.worker(queue).handle((job) => console.log(job.payload)).run({ untilIdle: true });`;
const KILL = 'process.kill(process.pid, "SIGKILL");';

const CONNECTIONS = {
  Drizzle: "drizzle(db)",
  "a query function": "{ dialect: 'sqlite', query }",
  "an asynchronous query function": "{ dialect: 'sqlite', query: async (...all) => query(...all) }",
};

/** A ledger, and a SQLite file with an outbox. `produce` runs a program that has that file as `db`. */
async function withSqlite(context, { isInLedger = false } = {}) {
  const app = application(context);
  const file = join(app.folder, isInLedger ? "acta.db" : "shop.db");
  if (isInLedger) await app.run("await client.schedules();").ended.then(app.isOver);
  new Sqlite(file).exec(await ddl("sqlite")).close();
  const produce = (source, variables) =>
    app.run(
      `import Sqlite from "better-sqlite3";
      import { drizzle } from "drizzle-orm/better-sqlite3";
      const db = new Sqlite("${file}");
      const query = (sql, values) => db.prepare(sql)[sql.startsWith("PRAGMA") ? "all" : "run"](values);
      ${source}`,
      variables,
    );
  return { ...app, file, produce };
}

async function assertRuns({ run }, expected, variables) {
  const worker = run(WORKER, variables);
  await worker.ended;
  assert.deepEqual([worker.stdout, worker.stderr], [expected, ""]);
}

for (const [name, connection] of Object.entries(CONNECTIONS)) {
  test(`SQLite needs no option with ${name}, even if the producer is killed after its commit`, async (context) => {
    const app = await withSqlite(context);
    const producer = app.produce(`
      db.exec("BEGIN");
      await queue.enqueue("shipped", { connection: ${connection} });
      db.exec("COMMIT");
      ${KILL}`);
    assert.deepEqual([await producer.ended, producer.stderr], [[null, "SIGKILL"], ""]);
    await app.isOver();
    await assertRuns(app, "shipped\n");
  });
}

test("a private server releases the outbox as it ends, so that a run until idle finds every job", async (context) => {
  const app = await withSqlite(context);
  for (const payload of ["first", "second"]) {
    await app.produce(`await queue.enqueue("${payload}", { connection: drizzle(db), lane: "one" });`).ended;
    await app.isOver();
    const db = new Sqlite(app.file);
    const leases = db.prepare("SELECT until_ms FROM acta_outbox_source WHERE until_ms > ?").all(Date.now());
    db.close();
    assert.deepEqual(leases, []);
  }
  await assertRuns(app, "first\nsecond\n");
});

test("a synchronous transaction at the end of a program reaches a worker that is running", async (context) => {
  const app = await withSqlite(context);
  const worker = app.run(`await queue.enqueue("first"); ${WORKER.replace("untilIdle: true", "")}`);
  await worker.prints("first");
  const producer = app.produce(`drizzle(db).transaction((tx) => void queue.enqueue("shipped", { connection: tx }));`);
  assert.deepEqual([await producer.ended, producer.stderr], [[0, null], ""]);
  await worker.prints("shipped");
});

for (const [what, before, end, ended] of [
  ["exits", "", "process.exit(3);", [3, null]],
  ["has a private server and exits", "await client.schedules();", "process.exit(3);", [3, null]],
  ["is killed", "", KILL, [null, "SIGKILL"]],
]) {
  test(`a program that ${what} right after a synchronous transaction has announced its file`, async (context) => {
    const app = await withSqlite(context);
    const producer = app.produce(`
      ${before}
      drizzle(db).transaction((tx) => void queue.enqueue("shipped", { connection: tx }));
      ${end}`);
    assert.deepEqual([await producer.ended, producer.stderr], [ended, ""]);
    await app.isOver();
    await assertRuns(app, "shipped\n");
  });
}

test("an enqueue does not fail while its own transaction locks the ledger", { full }, async (context) => {
  const app = await withSqlite(context, { isInLedger: true });
  const producer = app.produce(`
    db.exec("BEGIN IMMEDIATE");
    await queue.enqueue("shipped", { connection: drizzle(db), timeout: 500 });
    db.exec("COMMIT");`);
  assert.deepEqual(await producer.ended, [0, null], producer.stderr);
  await app.isOver();
  await assertRuns(app, "shipped\n");
});

test("a failed announcement is logged, and does not fail the enqueue", async (context) => {
  const app = await withSqlite(context);
  const source = `for (const payload of [1, 2]) await queue.enqueue(payload, { connection: drizzle(db) });`;
  const producer = app.produce(source, { ACTA_ORCHESTRATOR: join(app.folder, "absent") });
  assert.deepEqual(await producer.ended, [0, null]);
  assert.match(producer.stderr, /^logged: could not announce the outbox in .*shop\.db.*ENOENT.*\n$/);
});

test("the replacement of a private server relays the file too", { full }, async (context) => {
  const app = await withSqlite(context);
  const producer = app.produce(`
    process.stdin.on("data", () => queue.enqueue(null, { connection: drizzle(db) }));`);
  producer.tell();
  await eventually(async () => app.servers().length > 0 && (await app.jobs().catch(() => [])).length === 1);
  process.kill(app.servers()[0].pid, "SIGKILL");
  await eventually(() => producer.stderr.includes("has died"));
  producer.tell();
  await eventually(async () => (await app.jobs()).length === 2);
});

for (const isReplaced of [false, true]) {
  test(`a client of only an outbox notices a ${isReplaced ? "replaced" : "deleted"} ledger`, async (context) => {
    const app = await withSqlite(context);
    const producer = app.produce(`
      const add = () => queue.enqueue("shipped", { connection: drizzle(db), dedupKey: "k" });
      const outcome = async () => add();
      await add();
      await told();
      while (await outcome().then(() => true, ({ status }) => console.log(status)))
        await new Promise((resolve) => setTimeout(resolve, 50));
      db.exec("DELETE FROM acta_outbox");
      try {
        add();
      } catch ({ status }) {
        console.log(status, db.prepare("SELECT * FROM acta_outbox").all().length);
      }
      db.exec(\`INSERT INTO acta_outbox (namespace, payload) VALUES ('plain/work', '"late"')\`);`);
    await eventually(async () => app.servers().length > 0 && (await app.jobs().catch(() => [])).length === 1);
    for (const end of ["", "-wal", "-shm"]) rmSync(join(app.folder, `acta.db${end}`), { force: true });
    if (isReplaced) await assertRuns(app, "");
    producer.tell();
    await producer.prints("424\n424 0\n");
    await producer.ended;
    await app.isOver();
    assert.equal(existsSync(join(app.folder, "acta.db")), isReplaced);
    await assertRuns(app, "");
  });
}

test("a refusal is thrown by the next synchronous transaction, and does not end the process", async (context) => {
  const app = await withSqlite(context);
  const producer = app.produce(`
    const add = () => drizzle(db).transaction((tx) => void queue.enqueue("shipped", { connection: tx }));
    await client.schedules();
    console.log("ready");
    await told();
    add();
    await once(process.stdin.ref(), "data");
    try {
      add();
    } catch ({ status }) {
      console.log(status);
    }
    process.exit();`);
  await producer.prints("ready");
  rmSync(join(app.folder, "acta.db"));
  producer.tell();
  await eventually(() => producer.stderr.includes("could not announce"));
  producer.tell();
  assert.deepEqual([await producer.ended, producer.stdout], [[0, null], "ready\n424\n"]);
});

test("SQLite without a known file is refused before it writes, unless a relay is named", async (context) => {
  const app = await withSqlite(context);
  const [file, memory] = [new Sqlite(app.file), new Sqlite(":memory:").exec(await ddl("sqlite"))];
  context.after(() => file.close());
  for (const [db, method] of [
    [file, "run"],
    [memory, "all"],
  ]) {
    const connection = { dialect: "sqlite", query: (sql, values) => db.prepare(sql)[method](values) };
    assert.throws(() => new Client({ url: app.url }).queue("plain/work").enqueue(1, { connection }), REFUSAL);
    assert.deepEqual(db.prepare("SELECT * FROM acta_outbox").all(), []);
  }
  const connection = { dialect: "sqlite", query: (sql, values) => file.prepare(sql).run(values) };
  await new Client({ url: app.url, relay: "elsewhere" }).queue("plain/work").enqueue("shipped", { connection });
  await assertRuns(app, "shipped\n", { ACTA_RELAY: `sqlite:${app.file}` });
});

const SERVERS = {
  async postgres(context) {
    const url = await postgresDatabase(context);
    const connection = await connect(context, url);
    return { url, connection, run: (sql) => connection.query(sql) };
  },
  async mysql(context) {
    const { connection, url } = await mysqlDatabase(context);
    const run = (...all) => connection.query(...all);
    return { url, connection: { dialect: "mysql", query: run }, run };
  },
};

for (const [dialect, open] of Object.entries(SERVERS)) {
  test(`${dialect} needs the option, with which a worker relays`, { full: dialect === "mysql" }, async (context) => {
    const app = application(context);
    const { url, connection, run } = await open(context);
    await run(await ddl(dialect));
    const add = (payload, relay) =>
      new Client({ url: app.url, relay }).queue("plain/work").enqueue(payload, { connection });
    await run("BEGIN");
    await assert.rejects(add("refused"), REFUSAL);
    await add("shipped", url);
    await run("COMMIT");
    await assertRuns(app, "shipped\n", { ACTA_RELAY: url });
  });
}

test("a ledger that is yet to be created beside an outbox needs no relay", { full }, async (context) => {
  const url = await postgresDatabase(context);
  await (await connect(context, url)).query(await ddl("postgres"));
  const app = application(context, url);
  const producer = app.run(`
    import pg from "pg";
    const connection = new pg.Client(process.env.ACTA_URL);
    await connection.connect();
    await queue.enqueue("shipped", { connection }).finally(() => connection.end());`);
  assert.deepEqual([await producer.ended, producer.stderr], [[0, null], ""]);
  await assertRuns(app, "shipped\n");
});

test("a wrong option is refused without its password, and a test's server takes any", async (context) => {
  const relay = "mysql://app:s3cret@localhost/shop";
  const refuses = (options, advice) =>
    assert.throws(
      () => new Client(options),
      ({ name, message }) => name === "ValidationError" && advice.test(message) && !message.includes("s3cret"),
    );
  for (const wrong of [true, "", "sqlite:", relay.replace("mysql", "oracle")])
    refuses({ url: "sqlite:acta.db", relay: wrong }, /or else "elsewhere"/);
  refuses({ relay }, /serve --outbox/);
  new Client({ relay: "elsewhere" });
  new Client({ url: "sqlite:acta.db", relay: relay.replace("mysql", "mysql+pymysql") });

  const server = await start();
  context.after(server.stop);
  await new Client({ url: server.url, relay }).queue("plain/work").enqueue();
});
