// Drains empty jobs with BullMQ's PostgreSQL backend or with Acta's client, and prints the seconds that it took:
// `node drain.mjs bullmq DATABASE_URL JOBS CONCURRENCY`, or `node drain.mjs PACKAGE SERVER_URL JOBS CONCURRENCY PREFETCH`.
// It first runs a smaller batch, and then waits for a line on its input, so that its caller can analyse the database.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { createPostgresBackend, runMigrations, withBackend } from "bullmq";
import pg from "pg";

const WARM_UP_JOBS = 1000;

const [system, url] = process.argv.slice(2);
const [jobs, concurrency, prefetch] = process.argv.slice(4).map(Number);

/** Each returns functions that add jobs, and that run a worker until all of them are settled. */
async function bullmq() {
  const { Queue, Worker } = withBackend(createPostgresBackend);
  const client = new pg.Client({ connectionString: url, options: "-c search_path=bullmq" });
  await client.connect();
  await runMigrations(client);
  await client.end();
  const connection = { connectionString: url, max: concurrency + 4 };
  const queue = new Queue("bench", { connection });
  return {
    add: (numbers) => queue.addBulk(numbers.map((n) => ({ name: "noop", data: { n } }))),
    async drain(count, run) {
      const worker = new Worker("bench", async (job) => run(job.data.n), { connection, concurrency });
      const { promise, resolve, reject } = Promise.withResolvers();
      worker.on("error", reject).on("completed", () => --count || resolve());
      await promise;
      await worker.close();
    },
    succeeded: () => queue.getCompletedCount(),
  };
}

function acta() {
  const { Client } = createRequire(import.meta.url)(system);
  const client = new Client({ url });
  const queue = client.queue("plain/bench");
  return {
    add: (numbers) => queue.enqueueMany(numbers.map((n) => ({ name: "noop", payload: { n } }))),
    drain: (_, run) =>
      client
        .worker(queue, { concurrency, prefetch })
        .handle("noop", async (job) => run(job.payload.n))
        .run({ untilIdle: true }),
    succeeded: async () => (await Array.fromAsync(queue.find({ status: "succeeded" }))).length,
  };
}

const { add, drain, succeeded } = await (system === "bullmq" ? bullmq() : acta());
const numbers = (length) => Array.from({ length }, (_, n) => n);
await add(numbers(WARM_UP_JOBS));
await drain(WARM_UP_JOBS, () => {});
await add(numbers(jobs));
console.log("filled");
await once(process.stdin, "data");

const runs = new Uint32Array(jobs);
const start = performance.now();
await drain(jobs, (n) => void runs[n]++);
const seconds = (performance.now() - start) / 1000;
assert.ok(runs.every((times) => times === 1), "a job did not run exactly once");
assert.equal(await succeeded(), jobs + WARM_UP_JOBS);
console.log(seconds);
process.exit(0);
