// One row of on_redis.py for BullMQ or the TypeScript client. It prints the seconds that the jobs took:
// `node on_redis.mjs bullmq|PACKAGE URL enqueue|drain JOBS CONCURRENCY`.

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const [system, url, action] = process.argv.slice(2);
const [jobs, concurrency] = process.argv.slice(5).map(Number);
const require = createRequire(import.meta.url);
const numbers = (length) => Array.from({ length }, (_, n) => n);

function bullmq() {
  const { Queue, Worker } = require("bullmq");
  const connection = { host: "127.0.0.1", port: Number(new URL(url).port) };
  const queue = new Queue("bench", { connection });
  return {
    add: (n) => queue.add("noop", { n }),
    fill: (count) => queue.addBulk(numbers(count).map((n) => ({ name: "noop", data: { n } }))),
    async drain(count) {
      const worker = new Worker("bench", async () => {}, { connection, concurrency });
      await new Promise((resolve, reject) => worker.on("error", reject).on("completed", () => --count || resolve()));
      await worker.close();
    },
    count: () => (action === "drain" ? queue.getCompletedCount() : queue.getWaitingCount()),
  };
}

function acta() {
  const client = new (require(system).Client)({ url });
  const queue = client.queue("plain/bench");
  return {
    add: (n) => queue.enqueue({ n }, { name: "noop" }),
    fill: (count) => queue.enqueueMany(numbers(count).map((n) => ({ name: "noop", payload: { n } }))),
    drain: () =>
      client
        .worker(queue, { concurrency })
        .handle("noop", async () => {})
        .run({ untilIdle: true }),
    count: async () =>
      (await Array.fromAsync(queue.find({ status: action === "drain" ? "succeeded" : "ready" }))).length,
  };
}

const { add, fill, drain, count } = system === "bullmq" ? bullmq() : acta();

async function enqueue(left) {
  const caller = async () => {
    while (left > 0) await add(--left);
  };
  await Promise.all(numbers(concurrency).map(caller));
}

async function seconds(size) {
  if (action === "drain") await fill(size);
  const start = performance.now();
  await (action === "drain" ? drain(size) : enqueue(size));
  return (performance.now() - start) / 1000;
}

const warmUp = Math.ceil(jobs / 5);
await seconds(warmUp);
const measured = await seconds(jobs);
assert.equal(await count(), warmUp + jobs);
console.log(measured);
process.exit(0);
