// One BullMQ flow on its PostgreSQL backend: `node flows.mjs URL CHILDREN`. Prints children per second.

import assert from "node:assert/strict";
import { createPostgresBackend, runMigrations, withBackend } from "bullmq";
import pg from "pg";

// Each child's completion takes an advisory lock on its parent, so a high concurrency only adds waiting.
const CONCURRENCY = 8;
const WARM_UP_CHILDREN = 1000;

const [connectionString, total] = [process.argv[2], Number(process.argv[3])];
assert.ok(connectionString && Number.isInteger(total) && total > 0, "usage: node flows.mjs DATABASE_URL CHILDREN");

const { FlowProducer, Worker } = withBackend(createPostgresBackend);
const connection = { connectionString, max: CONCURRENCY };

/**
 * Children per second, from before the flow is added until the parent has read their values.
 * @param {string} name The prefix of the flow's two queues.
 * @param {number} count
 */
async function flow(name, count) {
  const [parentQueue, childQueue] = [`${name}-parents`, `${name}-children`];
  const runs = new Uint32Array(count);
  const { promise, resolve, reject } = Promise.withResolvers();
  const workers = [
    new Worker(childQueue, async (job) => void runs[job.data.number]++, { connection, concurrency: CONCURRENCY }),
    new Worker(parentQueue, async (job) => resolve(await job.getChildrenValues()), { connection }),
  ];
  for (const worker of workers) worker.on("error", reject).on("failed", (_, error) => reject(error));
  const producer = new FlowProducer({ connection });
  const clients = [...workers, producer];
  await Promise.all(clients.map((client) => client.waitUntilReady()));
  const children = Array.from({ length: count }, (_, number) => ({ name: "child", queueName: childQueue, data: { number } }));

  const start = performance.now();
  const [, values] = await Promise.all([producer.add({ name: "parent", queueName: parentQueue, children }), promise]);
  const elapsed = performance.now() - start;

  await Promise.all(clients.map((client) => client.close()));
  assert.ok(runs.every((times) => times === 1), "a child did not run exactly once");
  assert.equal(Object.keys(values).length, count, "the parent did not get a value for each child");
  return (1000 * count) / elapsed;
}

const client = new pg.Client({ connectionString, options: "-c search_path=bullmq" });
await client.connect();
await runMigrations(client);
// The first flow warms up the JIT compiler, and gives the planner statistics.
await flow("warm-up", WARM_UP_CHILDREN);
await client.query("VACUUM ANALYZE job, job_dependency");
await client.end();
console.log(`${await flow("bench", total)}`);
