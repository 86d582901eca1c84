// Transactional steps on each driver, with each way in which one can fail.

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { CancelledError, LeaseLostError, StepTimeoutError } from "acta-client";
import { DrizzleQueryError } from "drizzle-orm";
import { connect, migrate, ownPostgres, postgresDatabase } from "./databases.mjs";
import { DRIVERS } from "./drivers.mjs";
import { startProxy } from "./proxy.mjs";
import { api, fixture, sharedServer, start, test } from "./support.mjs";

const sharedUrl = await postgresDatabase();
const shared = await sharedServer({ args: [...(await migrate(sharedUrl)), "--no-maintenance"] });
const RETRIED = { maxAttempts: 2, backoff: "none" };
const stateOf = (error) => error.cause?.code ?? error.code;
const raise = (state) => `DO $$ BEGIN RAISE SQLSTATE '${state}'; END $$`;

/** The workers connect through a proxy, so the test kit has no part in their steps. */
async function openShop(context, open, { url, server } = { url: sharedUrl, server: shared }) {
  await (await connect(context, url)).query("CREATE TABLE IF NOT EXISTS writes (job text, what text)");
  const { client, queue, worker } = fixture(await startProxy(context, server));
  const begin = open(context, url);
  const transaction = (job, work) =>
    begin((connection, execute) => {
      const write = (what) => execute(`INSERT INTO writes VALUES ('${job.id}', '${what}')`).then(() => what);
      const step = (name, body = () => write(name), options = {}) => job.step(name, body, { connection, ...options });
      return work({ execute, write, step });
    });
  /** Runs one job to its end, and returns it with its committed writes. */
  async function run(handler, options) {
    const added = await queue.enqueue(null, { maxAttempts: 1, ...options });
    const working = worker((job) => handler(job, (work) => transaction(job, work)));
    const running = working.run();
    await client.result(added).catch(Boolean);
    await Promise.all([working.stop(), running]);
    const database = await connect(context, url);
    const { rows } = await database.query("SELECT what FROM writes WHERE job = $1 ORDER BY what", [added.id]);
    await database.end();
    return { ...(await client.job(added)), writes: rows.map(({ what }) => what) };
  }
  return { client, queue, run };
}

function assertEnded({ state, failure, writes }, ...expected) {
  assert.deepEqual([state, writes], expected, failure?.message);
}

for (const [driver, open] of Object.entries(DRIVERS)) {
  test(`with ${driver}, the transaction goes on after each error of a step`, async (context) => {
    const { client, queue, run } = await openShop(context, open);
    const takeAway = ({ id, fence, raw }) =>
      api(shared, "POST", `/queues/${queue.name}/settle`, {
        robot: raw.claimedBy,
        settlements: [{ id, fence, outcome: "failed", kind: "business", message: "taken away" }],
      });
    const nested = ({ step, write }) => step("inner", () => write("inner").then(assert.fail));
    for (const [what, fault, isExpected, state, options] of [
      ["an error", () => assert.fail("no"), ({ message }) => message === "no", "succeeded"],
      [
        "a failed statement",
        ({ execute }) => execute("SELECT 1 / 0"),
        (error) => stateOf(error) === "22012",
        "succeeded",
      ],
      ["a failed inner step", nested, ({ message }) => message === "inner", "succeeded"],
      [
        "a timeout",
        ({ write }) => delay(100).then(() => write("late")),
        (error) => error instanceof StepTimeoutError,
        "succeeded",
        { timeout: 50 },
      ],
      [
        "a swallowed error",
        ({ execute }) => execute("SELECT 1 / 0").catch(() => null),
        ({ message }) => /aborted|by zero/.test(message),
        "failed",
      ],
      ["an unsavable result", () => NaN, ({ code }) => code === "invalid-outcome", "failed"],
      ["a lost claim", (_, job) => takeAway(job), (error) => error instanceof LeaseLostError, "failed"],
      ["a cancel", (_, job) => client.cancel(job), (error) => error instanceof CancelledError, "cancelled"],
    ]) {
      let thrown;
      const job = await run((job, transaction) =>
        transaction(async (tx) => {
          await tx.write("before");
          thrown = await tx
            .step("charge", () => tx.write("charge").then(() => fault(tx, job)), options)
            .catch((error) => error);
          await tx.write("later");
          if (state === "succeeded") await tx.step("next");
        }),
      );
      assert.ok(isExpected(thrown), `${what}: ${thrown}`);
      assertEnded(
        { ...job, failure: { message: `${what}: ${job.state} ${job.writes} ${job.failure?.message}` } },
        state,
        ["before", "later", ...(state === "succeeded" ? ["next"] : [])],
      );
    }
  });

  test(`with ${driver}, a step retries inside its transaction, and a loop has a new step in each turn`, async (context) => {
    const { run } = await openShop(context, open);
    let tries = 0;
    const job = await run(async (job, transaction) => {
      const pay = ({ step, write, execute }, person) =>
        step(
          "pay",
          () =>
            write(person)
              .then(() => execute(`SELECT 1 / ${tries++}`))
              .then(() => person),
          RETRIED,
        );
      const paid = await transaction(async (tx) => [await pay(tx, "ann"), await pay(tx, "bob")]);
      paid.push(await transaction((tx) => pay(tx, "cy")));
      assert.notEqual(job.fence, 1);
      return paid;
    }, RETRIED);
    assertEnded(job, "succeeded", ["ann", "bob", "cy"]);
    assert.deepEqual([job.output, tries], [job.writes, 4]);
  });

  test(`with ${driver}, a handler that repeats a failed transaction charges once, in any run`, async (context) => {
    const { run } = await openShop(context, open);
    // postgres.js tests the class of an error that ends a transaction.
    const errors = driver.includes("postgres.js") ? [DrizzleQueryError] : [];
    let credits = 0;
    const job = await run(async (job, transaction) => {
      const transfer = async ({ step, write, execute }) => {
        for (const part of ["debit 1", "debit 2"]) await step("debit", () => write(part));
        await step("credit", () => (credits++ === 0 ? execute(raise("40P01")) : write("credit")), { errors });
      };
      await transaction(transfer).catch((error) => (assert.equal(stateOf(error), "40P01"), transaction(transfer)));
      assert.notEqual(job.fence, 1);
    }, RETRIED);
    assertEnded(job, "succeeded", ["credit", "debit 1", "debit 2"]);
  });

  test(`with ${driver}, a conflict in a step or at its commit uses no attempt`, async (context) => {
    const { run } = await openShop(context, open);
    const other = await connect(context, sharedUrl);
    const job = await run((job, transaction) =>
      transaction(async ({ step, write, execute }) => {
        const read = `SELECT count(*) FROM writes WHERE job = '${job.id}'`;
        await execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
        await step(
          "charge",
          async () => {
            for (const sql of [read, "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL IMMEDIATE"])
              await execute(sql);
            return job.fence === 1 ? execute(raise("40001")) : write(`charge ${job.fence}`);
          },
          RETRIED,
        );
        const skew = `INSERT INTO writes VALUES ('${job.id}', 'other')`;
        if (job.fence === 2) await other.query(`BEGIN ISOLATION LEVEL SERIALIZABLE; ${read}; ${skew}; COMMIT`);
      }),
    );
    assertEnded(job, "succeeded", ["charge 3", "other"]);
  });

  test(`with ${driver}, a cancel before the commit applies nothing, even if that is caught`, async (context) => {
    const { client, run } = await openShop(context, open);
    for (const onError of [undefined, Boolean]) {
      const charge = (job, transaction) => transaction(({ step }) => step("charge").then(() => client.cancel(job)));
      assertEnded(await run((...all) => charge(...all).catch(onError)), "cancelled", []);
    }
  });

  test(`with ${driver}, another database's lost connection is the job's own failure`, async (context) => {
    const { run } = await openShop(context, open);
    const lost = () => Promise.reject(Object.assign(new Error("terminating connection"), { code: "57P01" }));
    const job = await run((job, transaction) =>
      transaction(({ step }) => step("charge", job.fence === 1 ? lost : undefined)),
    );
    assertEnded(job, "failed", []);
  });

  // Version 3 throws an uncaught error of its own whenever a transaction loses its connection.
  if (driver.endsWith("postgres.js 3")) continue;

  test(`with ${driver}, a restart of PostgreSQL during a step uses no attempt`, { full: true }, async (context) => {
    const { url, restart } = await ownPostgres(context);
    const server = await start({ args: [...(await migrate(url)), "--no-maintenance"] });
    context.after(server.stop);
    const { run } = await openShop(context, open, { url, server });
    const job = await run((job, transaction) =>
      transaction(({ step, write, execute }) =>
        step("charge", async () => {
          await write(`charge ${job.fence}`);
          if (job.fence === 1) await Promise.all([execute("SELECT pg_sleep(60)"), restart()]);
        }),
      ),
    );
    assertEnded(job, "succeeded", ["charge 2"]);
  });
}
