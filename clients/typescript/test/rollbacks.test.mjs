// A run never goes on from a transactional step that was rolled back.

import assert from "node:assert/strict";
import { connect } from "./databases.mjs";
import { finish, openShop, server, url } from "./shop.mjs";
import { api, gate, test, unique } from "./support.mjs";
import { queryFunction, TRANSACTIONS } from "./transactions.mjs";

const transaction = TRANSACTIONS.pg;
const nap = (job) => job.sleep(300, { step: "nap" });
const questions = ({ proxy }) => proxy.sent("waits").filter(({ body }) => body.question.kind === "rolledBack");

/** Runs the step `card` in a transaction whose commit fails in the first run. */
const charge = ({ database, step }, job) =>
  transaction(database, async () => {
    await database.query("CREATE TEMPORARY TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED) ON COMMIT DROP");
    await step(job, "card");
    if (job.fence === 1) await database.query("INSERT INTO once VALUES (1), (1)");
  });

async function assertRetried(job, writes) {
  assert.deepEqual([job.state, job.attempts, job.writes], ["succeeded", 2, writes]);
  assert.match(JSON.stringify(await api(server, "GET", `/jobs/${job.id}/history`)), /uncommitted/);
}

const FALLBACKS = {
  "a step": (job, { write }) => job.step("invoice", () => write(job, "invoice")),
  "a step that fails": (job, { write }) => job.step("invoice", () => write(job, "invoice").then(assert.fail)),
  "a transactional step": (job, { database, step }) => transaction(database, () => step(job, "invoice")),
  "a spawn": (job) => job.spawn("invoice", [{}], { queue: unique(), detached: true }),
  "a wait": nap,
  "a patch": (job) => job.patched("invoices"),
};

for (const [what, fallback] of Object.entries(FALLBACKS)) {
  test(`${what} does not begin after a lost commit, and the retry charges only the card`, async (context) => {
    const shop = await openShop(context);
    const job = await finish(shop, async (job) => {
      await charge(shop, job).catch(() => fallback(job, shop).catch(Boolean));
      if (job.fence === 1) throw new Error("again");
    });
    await assertRetried(job, ["card"]);
    assert.deepEqual(
      job.steps.map(({ name }) => name),
      ["card"],
    );
  });
}

test("a job that returns after a lost commit is retried", async (context) => {
  const shop = await openShop(context);
  await assertRetried(await finish(shop, (job) => charge(shop, job).catch(Boolean)), ["card"]);
});

test("the ledger is asked about a failed commit only when PostgreSQL has finished its abort", async (context) => {
  const shop = await openShop(context);
  // The abort normally takes microseconds, so hold back the message that follows it.
  const messages = shop.database.connection;
  const emit = messages.emit.bind(messages);
  let askedEarly;
  messages.once("errorMessage", () => {
    messages.emit = (...message) => {
      if (message[0] !== "readyForQuery") return emit(...message);
      messages.emit = emit;
      setTimeout(() => {
        askedEarly = questions(shop).length;
        emit(...message);
      }, 300);
    };
  });
  const job = await finish(shop, (job) => charge(shop, job).catch(() => FALLBACKS["a step"](job, shop)));
  await assertRetried(job, ["card"]);
  assert.equal(askedEarly, 0);
});

test("a rollback to a savepoint is noticed while its transaction is open", async (context) => {
  const shop = await openShop(context);
  const { database, step } = shop;
  const job = await finish(shop, (job) =>
    transaction(database, async () => {
      await database.query("SAVEPOINT own");
      await step(job, "card");
      if (job.fence === 1) await database.query("ROLLBACK TO own").then(() => step(job, "invoice"));
    }),
  );
  await assertRetried(job, ["card"]);
});

test("a job that has saved a step before the rollback is not retried", async (context) => {
  const shop = await openShop(context);
  const job = await finish(shop, async (job) => {
    const both = () => shop.step(job, "card").then(() => job.step("mail", Boolean));
    await transaction(shop.database, () => both().then(assert.fail)).catch(() => job.step("invoice", assert.fail));
  });
  assert.deepEqual([job.state, job.attempts, job.failure.code], ["failed", 1, "uncommitted"]);
});

test("a job whose commit a cancel has refused ends as cancelled", async (context) => {
  const shop = await openShop(context);
  const job = await finish(shop, async (job) => {
    const cancelled = () => shop.step(job, "card").then(() => shop.client.cancel(job));
    await transaction(shop.database, cancelled).catch(() => FALLBACKS["a step"](job, shop));
  });
  assert.deepEqual([job.state, job.writes], ["cancelled", []]);
});

test("steps go on inside and beside an open transaction, and stop asking once it has committed", async (context) => {
  const shop = await openShop(context);
  const [saved, passed, other] = [gate(), gate(), await connect(context, url)];
  const job = await shop.run(async (job) => {
    const open = async () => {
      await shop.step(job, "card");
      await job.step("inside", () => saved.open());
      await passed.opened;
    };
    const beside = async () => {
      await saved.opened;
      await transaction(other, (connection) => job.step("beside", Boolean, { connection }));
      passed.open();
    };
    await Promise.all([transaction(shop.database, open), beside()]);
    for (let turn = 0; turn < 3; turn++) await job.step("after", Boolean);
  });
  assert.deepEqual([job.state, job.writes, questions(shop).length], ["succeeded", ["card"], 3]);
});

test("a rollback inside a plain step does not disturb a branch outside it", async (context) => {
  const { database, run, step } = await openShop(context);
  const [rolledBack, passed] = [gate(), gate()];
  const job = await run((job) => {
    const pay = () =>
      transaction(database, () => step(job, "card").then(assert.fail)).finally(
        () => (rolledBack.open(), passed.opened),
      );
    const beside = rolledBack.opened.then(() => job.step("beside", Boolean)).finally(passed.open);
    return Promise.all([job.step("pay", pay).catch(() => "declined"), beside]);
  });
  assert.deepEqual([job.state, job.output], ["succeeded", ["declined", true]]);
});

for (const fate of ["a rollback", "a conflict"]) {
  test(`a transaction with several steps is repeated as a whole after ${fate}`, async (context) => {
    const { database, run, step, write } = await openShop(context);
    const conflict = Object.assign(new Error("could not serialize"), { code: "40001" });
    const conflicting = {
      dialect: "postgres",
      query: (sql, values) =>
        /save_step/.test(sql) ? Promise.reject(conflict) : queryFunction(database).query(sql, values),
    };
    const job = await run(async (job) => {
      const book = () => job.step("rate", Boolean).then(() => write(job, "book"));
      const all = async (connection) => {
        await job.step("book", book, { connection: database });
        await step(job, "pay");
        await step(job, "pay", connection);
      };
      await assert.rejects(
        transaction(database, () => all(fate === "a conflict" ? conflicting : database).then(assert.fail)),
      );
      await transaction(database, all);
      await job.step("mail", Boolean);
    });
    assert.deepEqual([job.state, job.failure, job.writes], ["succeeded", undefined, ["book", "pay", "pay"]]);
  });
}
