// One row of on_redis.py for BullMQ or the TypeScript client. It prints the jobs per second, or the median
// microseconds to a job's start: `node on_redis.mjs bullmq|PACKAGE URL enqueue|drain|start JOBS CONCURRENCY`.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";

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
    work: (handler) => new Worker("bench", handler, { connection, concurrency }),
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
    work: (handler) => client.worker(queue, { concurrency }).handle("noop", handler).run(),
    count: async () =>
      (await Array.fromAsync(queue.find({ status: action === "drain" ? "succeeded" : "ready" }))).length,
  };
}

const { add, fill, drain, work, count } = system === "bullmq" ? bullmq() : acta();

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

async function rate() {
  await seconds(warmUp);
  const measured = await seconds(jobs);
  assert.equal(await count(), warmUp + jobs);
  return jobs / measured;
}

async function timeToStart() {
  const waits = [];
  let started;
  work(async () => started.resolve(performance.now()));
  for (const n of numbers(warmUp + jobs)) {
    // The pause varies, so that it cannot fall in step with a poll.
    await setTimeout(10 + (n % 17));
    started = Promise.withResolvers();
    const sent = performance.now();
    await add(n);
    waits.push((await started.promise) - sent);
  }
  return waits.slice(warmUp).sort((a, b) => a - b)[Math.floor(jobs / 2)] * 1000;
}

console.log(await (action === "start" ? timeToStart() : rate()));
process.exit(0);
