// After a rollback, the next call of a name takes the step's id. A replay must not do the last turn of a loop again.

import assert from "node:assert/strict";
import { finish, openShop, server } from "./shop.mjs";
import { api, eventually, test } from "./support.mjs";
import { queryFunction, TRANSACTIONS } from "./transactions.mjs";

const transaction = TRANSACTIONS.pg;
const PEOPLE = ["ann", "bob", "cy"];
const nap = (job) => job.sleep(300, { step: "nap" });

function assertDoubted({ state, attempts, failure, writes }, expected) {
  assert.deepEqual([state, attempts, failure?.code, writes], ["failed", 1, "uncommitted", expected]);
  assert.match(failure.message, /^the step "pay" was called again after its transaction was rolled back/);
}

for (const fate of ["rolled back", "in a conflict"]) {
  test(`a loop that goes on after a step was ${fate} fails in its replay, and pays nobody twice`, async (context) => {
    const shop = await openShop(context);
    const { database, write } = shop;
    const conflict = Object.assign(new Error("could not serialize"), { code: "40001" });
    const conflicting = {
      dialect: "postgres",
      query: (sql, values) =>
        /save_step/.test(sql) ? Promise.reject(conflict) : queryFunction(database).query(sql, values),
    };
    const job = await finish(shop, async (job) => {
      for (const person of PEOPLE) {
        const isRefused = person === "ann" && job.fence === 1;
        const connection = isRefused && fate === "in a conflict" ? conflicting : database;
        const pay = () => job.step("pay", () => write(job, person), { connection });
        await transaction(database, () => pay().then(() => assert.ok(!isRefused))).catch(Boolean);
      }
      await nap(job);
    });
    assertDoubted(job, ["bob", "cy"]);
  });
}

/** A loop that waits after each turn but Ann's, whose transaction is rolled back if `isRefused` says so. */
const skipping =
  ({ database, write }, isRefused, work = write) =>
  async (job) => {
    for (const person of PEOPLE) {
      const pay = (connection) => job.step("pay", () => work(job, person), { connection });
      const check = () => assert.ok(person !== "ann" || !isRefused(job));
      await transaction(database, (connection) => pay(connection).then(check)).catch(Boolean);
      if (person !== "ann") await nap(job);
    }
  };

test("a loop that skips a turn and waits in the next pays nobody twice", async (context) => {
  const shop = await openShop(context);
  assertDoubted(
    await finish(
      shop,
      skipping(shop, (job) => job.fence === 1),
    ),
    ["bob"],
  );
});

test("the same holds if the call that took the id has failed", async (context) => {
  const shop = await openShop(context);
  const work = (job, person) => (person === "bob" && job.fence === 1 ? assert.fail() : shop.write(job, person));
  assertDoubted(
    await finish(
      shop,
      skipping(shop, (job) => job.fence === 1, work),
    ),
    [],
  );
});

test("a replay that is behind runs no step that the first run has skipped", async (context) => {
  const shop = await openShop(context);
  const mailed = [];
  const job = await finish(shop, async (job) => {
    for (const person of PEOPLE) {
      const pay = (connection) => job.step("pay", () => shop.write(job, person), { connection });
      const check = () => person !== "ann" || job.fence > 1 || assert.fail();
      if (await transaction(shop.database, (connection) => pay(connection).then(check)).catch(() => false))
        await job.step(`mail-${person}`, () => mailed.push(person));
    }
    await nap(job);
  });
  assertDoubted(job, ["bob", "cy"]);
  assert.deepEqual(mailed, ["bob", "cy"]);
});

test("a replay that has reached everything goes on to new steps after a repeated transaction", async (context) => {
  const shop = await openShop(context);
  const job = await finish(shop, async (job) => {
    const pay = () => shop.step(job, "pay");
    if (job.fence === 1) await assert.rejects(transaction(shop.database, () => pay().then(assert.fail)));
    await transaction(shop.database, pay);
    await nap(job);
    await job.step("mail", Boolean);
  });
  assert.deepEqual([job.state, job.writes.length], ["succeeded", 1]);
});

test("a loop goes on if the rollback recurs in each run", async (context) => {
  const shop = await openShop(context);
  const job = await finish(
    shop,
    skipping(shop, () => true),
  );
  assert.deepEqual([job.state, job.writes], ["succeeded", ["bob", "cy"]]);
});

test("a rollback that nothing has repeated leaves no note", async (context) => {
  const shop = await openShop(context);
  const job = await finish(shop, async (job) => {
    const pay = () => shop.step(job, "pay").then(() => assert.ok(job.fence > 1));
    await transaction(shop.database, pay).catch(() => transaction(shop.database, pay));
    await transaction(shop.database, pay);
  });
  const { items } = await api(server, "GET", `/jobs/${job.id}/steps`);
  assert.deepEqual([job.state, items.filter(({ name }) => name.includes(":undone:"))], ["succeeded", []]);
});

/** A loop that repeats the transactions of those in `refused` once, and waits in each turn and between tries. */
function repeating({ database, write }, refused, nameOf) {
  const busy = new Set(["cy"]);
  return async (job) => {
    for (const person of PEOPLE) {
      const work = () => (busy.delete(person) ? assert.fail("busy") : write(job, person));
      const pay = (connection) =>
        job.step(nameOf(person), work, { connection, maxAttempts: 2, backoff: { initial: "3s", max: "3s" } });
      if (refused.delete(person))
        await assert.rejects(transaction(database, (connection) => pay(connection).then(assert.fail)));
      await transaction(database, pay);
      await nap(job);
    }
  };
}

test("a loop that repeats a transaction and waits fails, and goes on after a restart", async (context) => {
  const shop = await openShop(context);
  const handler = repeating(shop, new Set(["ann"]), () => "pay");
  const job = await finish(shop, handler);
  assertDoubted(job, ["ann"]);
  await shop.client.restart(job, { keepSteps: true });
  await eventually(async () => (await shop.drain(handler), (await shop.read(job)).finishedAt));
  const { state, writes } = await shop.read(job);
  assert.deepEqual([state, writes], ["succeeded", PEOPLE]);
});

test("with a name for each turn, a loop may repeat a transaction and wait", async (context) => {
  const shop = await openShop(context);
  const job = await finish(
    shop,
    repeating(shop, new Set(["ann", "bob"]), (person) => `pay-${person}`),
  );
  assert.deepEqual([job.state, job.writes], ["succeeded", PEOPLE]);
});
