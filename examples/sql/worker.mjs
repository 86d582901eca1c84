// Enqueues, claims and settles jobs through the SQL functions, with pg.
// DATABASE_URL must name a ledger with the `orders` table from docs/reference/sql.md.

import pg from "pg";

const LEASE_LOST = "ACTA3";
const db = new pg.Client({ connectionString: process.env.DATABASE_URL });
await db.connect();

async function transaction(work) {
  await db.query("BEGIN");
  try {
    const result = await work();
    await db.query("COMMIT");
    return result;
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  }
}

await transaction(async () => {
  await db.query("INSERT INTO orders (id, customer) VALUES (3001, 'north'), (3002, 'south')");
  const jobs = [3001, 3002].map((order) => ({ payload: { order }, key: String(order), maxAttempts: 5 }));
  await db.query("SELECT id FROM acta.enqueue_many('plain/orders', $1)", [JSON.stringify(jobs)]);
});

// A fence is a bigint, which pg represents as a string.
async function claim(worker, lease) {
  const { rows } = await db.query("SELECT id, fence, payload FROM acta.claim('plain/orders', $1, lease => $2)", [worker, lease]);
  return rows[0];
}

async function ship({ id, payload }, fence) {
  try {
    await transaction(async () => {
      await db.query("UPDATE orders SET shipped = now() WHERE id = $1", [payload.order]);
      await db.query("SELECT acta.complete('plain/orders', $1, $2)", [id, fence]);
    });
  } catch (error) {
    if (error.code !== LEASE_LOST) throw error;
    console.log(`order ${payload.order}: lease lost, nothing is written`);
    return false;
  }
  console.log(`order ${payload.order}: shipped`);
  return true;
}

const first = await claim("worker-1", "10 minutes");
await db.query("SELECT * FROM acta.heartbeat('plain/orders', $1, $2)", [[first.id], [first.fence]]);
if (!(await ship(first, first.fence))) process.exit(1);

// Too slow: another worker has taken over before this one is done.
const slow = await claim("worker-1", "1 millisecond");
await db.query("SELECT pg_sleep(0.01)");
const second = await claim("worker-2", "10 minutes");
if (await ship(slow, slow.fence)) process.exit(1);
if (!(await ship(second, second.fence))) process.exit(1);
await db.end();
