// Branches that share a name, and that a handler awaits one after the other, pay nobody twice after a kill.

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { DRIVERS } from "./drivers.mjs";
import { openShop, RETRIED, server, url } from "./shop.mjs";
import { fixture, node, test } from "./support.mjs";

const PEOPLE = [0, 1, 2];

/** `awaits` lists what each branch awaits before it pays. */
async function assertClash(context, driver, awaits) {
  const { client, queue } = fixture(server);
  for (const ahead of [1, 0]) {
    const added = await queue.enqueue({ driver, awaits, ahead }, RETRIED);
    const start = () =>
      node(context, ["test/programs/branches.mjs"], { ACTA_URL: server.url, QUEUE: queue.name, SHOP: url });
    const killed = start();
    assert.deepEqual(await killed.ended, [null, "SIGKILL"], killed.stderr);
    const next = start();
    await next.ended;
    const { failure } = await client.job(added);
    assert.deepEqual([killed.stdout + next.stdout, failure?.code], [`${ahead}\n`, "step-name-clash"], next.stderr);
  }
}

for (const step of ["shared step", "own step"]) {
  for (const awaits of [
    ["io", step],
    [step, "io"],
  ]) {
    const full = step !== "shared step" || awaits[0] !== "io";
    test(`branches that await ${awaits.join(" and then ")} clash`, { full }, (context) =>
      assertClash(context, undefined, awaits),
    );
  }
}

for (const driver of Object.keys(DRIVERS)) {
  test(`transactional steps clash with ${driver}`, { full: driver !== "pg" }, (context) =>
    assertClash(context, driver, ["io"]),
  );
}

/** Runs a transaction's function from a callback, as Knex does. */
const fromCallback = (transaction) => (work) =>
  new Promise((resolve, reject) => setImmediate(() => transaction(work).then((value) => resolve(value), reject)));

const LOOPS = { ...DRIVERS, "a query function in a callback": (...all) => fromCallback(DRIVERS.Kysely(...all)) };

for (const [driver, open] of Object.entries(LOOPS)) {
  test(`a loop of transactions repeats a name with ${driver}, also in its replay`, async (context) => {
    const [{ run }, transaction, paid] = [await openShop(context), open(context, url), []];
    const job = await run(async (job) => {
      for (const person of PEOPLE) {
        await delay(1);
        await transaction((connection) => job.step("pay", () => paid.push(person), { connection }));
        await transaction(async (connection, execute) => {
          await execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
          await job.step("book", () => paid.push(person), { connection });
        });
        if (job.attempts === 1 && person === 1) throw new Error("again");
      }
    }, RETRIED);
    assert.deepEqual([job.state, job.raw.fence, paid], ["succeeded", 2, [0, 0, 1, 1, 2, 2]]);
  });
}

test("a transaction that was rolled back may be repeated from a callback", async (context) => {
  const [{ run }, transaction] = [await openShop(context), fromCallback(DRIVERS.pg(context, url))];
  const job = await run(async (job) => {
    const pay = (connection) => job.step("pay", () => "paid", { connection });
    await assert.rejects(
      transaction((connection) => pay(connection).then(() => assert.fail("undo"))),
      /undo/,
    );
    return transaction(pay);
  });
  assert.deepEqual([job.failure, job.output], [undefined, "paid"]);
});
