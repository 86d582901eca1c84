// BullMQ's PostgreSQL backend under sustained load. The commands are described in `protocol.mjs`.

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { createPostgresBackend, runMigrations, withBackend } from "bullmq";
import pg from "pg";
import { connectionString, main } from "./protocol.mjs";

// BullMQ publishes its best throughput for a concurrency of 8 to 32, and advises a pool of the same size.
const CONCURRENCY = 32;
const POOL_SIZE = CONCURRENCY;
// How often to prune with `Queue.clean`. At 0, `removeOnComplete` prunes instead. That deletes the expired jobs in
// every completion's transaction, so concurrent completions wait for each other's row locks.
const CLEAN_INTERVAL_MS = 1000;
const KEEP_SECONDS = 10;

const { Queue, Worker } = withBackend(createPostgresBackend);
const connection = { connectionString, max: POOL_SIZE };

async function connect() {
  const client = new pg.Client({ connectionString, options: "-c search_path=bullmq" });
  await client.connect();
  return client;
}

/**
 * Runs one job, and copies its row until there are `total`. They have a queue of their own, because pruning
 * applies one age to a whole queue.
 * @param {pg.Client} client
 * @param {number} total
 */
async function addHistory(client, total) {
  const queue = new Queue("history", { connection });
  await queue.add("task", { number: 0, due: 0 });
  await queue.close();
  const worker = new Worker("history", async () => {}, { connection });
  await once(worker, "completed");
  await worker.close();
  await client.query(
    `INSERT INTO job (queue, id, seq, name, state, data, opts, max_attempts, attempts_made, attempts_started,
                      return_value, added_at_ms, processed_at_ms, finished_at_ms)
     SELECT queue, n + 1, nextval('job_seq'), name, state, jsonb_build_object('number', n, 'due', 0), opts, max_attempts,
            attempts_made, attempts_started, return_value, added_at_ms - age, processed_at_ms - age, finished_at_ms - age
     FROM job, generate_series(1, $1::integer - 1) AS n, LATERAL (SELECT $1::integer - n AS age) AS ages
     WHERE queue = 'history'`,
    [total],
  );
  await client.query("VACUUM ANALYZE job");
}

/**
 * Removes the expired jobs at intervals until the worker closes.
 * @param {{ isRunning: () => boolean }} worker
 */
async function clean(worker) {
  const queue = new Queue("bench", { connection });
  do {
    await queue.clean(KEEP_SECONDS * 1000, 0, "completed").catch(console.error);
    await sleep(CLEAN_INTERVAL_MS);
  } while (worker.isRunning());
  await queue.close();
}

await main({
  async prepare(otherQueues, history) {
    const client = await connect();
    await runMigrations(client);
    // Each queue adds a listener to the pool.
    const pool = new pg.Pool({ connectionString, options: "-c search_path=bullmq" }).setMaxListeners(0);
    for (const name of otherQueues) {
      const queue = new Queue(name, { connection: pool });
      await queue.add("task", {});
      await queue.close();
    }
    await pool.end();
    if (history > 0) await addHistory(client, history);
    await client.end();
  },

  async producer() {
    const queue = new Queue("bench", { connection });
    await queue.waitUntilReady();
    return { add: (batch) => queue.addBulk(batch.map((data) => ({ name: "task", data }))), close: () => queue.close() };
  },

  async worker(started) {
    const removeOnComplete = CLEAN_INTERVAL_MS > 0 ? undefined : { age: KEEP_SECONDS };
    const options = { connection, concurrency: CONCURRENCY, removeOnComplete };
    const worker = new Worker("bench", async (job) => started(job.data), options);
    worker.on("error", console.error);
    await worker.waitUntilReady();
    const cleaner = CLEAN_INTERVAL_MS > 0 ? clean(worker) : null;
    return { close: () => Promise.all([worker.close(), cleaner]) };
  },

  async count() {
    const client = await connect();
    const { rows } = await client.query(`
      SELECT count(*) FILTER (WHERE queue = 'bench' AND state NOT IN ('completed', 'failed')) AS unfinished,
             count(*) AS stored
      FROM job`);
    await client.end();
    return rows[0];
  },
});
