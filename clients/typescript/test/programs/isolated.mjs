// An isolated worker of two queues, with middleware, batches and an on-failure handler. It prints its final failures.

import { once } from "node:events";
import { writeSync } from "node:fs";
import { BusinessError, Client } from "acta-client";
import { frequentHeartbeats } from "../heartbeats.mjs";

frequentHeartbeats();

const middleware = {
  handle: async (job, next) => ({ output: await next(), isInChild: Boolean(process.send), ...job.metadata }),
  handleBatch: (_, next) => next(),
};
const logger = { warn: console.warn, error: (_, error) => console.log(error.name) };
const client = new Client({ middleware: [middleware], logger });
const worker = client.worker(process.argv.slice(2), { isolation: { module: import.meta.url } });

worker.handleBatch("crash", { size: 3 }, (jobs) => jobs.map(({ payload }) => payload || process.exit(3)));
worker.handleBatch("spin", { size: 2 }, (jobs) => {
  if (jobs.length === 1) return;
  writeSync(1, "blocking\n");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
});
worker.handleBatch("cancel", { size: 2 }, async ([one], { signal }) => {
  await Promise.all([once(one.signal, "abort"), client.cancel(one)]);
  return [one.signal.reason, signal.aborted];
});
worker.handle("hold", (job) => job.holdLimit("1h"));
worker.handle("decline", () => Promise.reject(new BusinessError("no")));
worker.onFailure("decline", (job) => job.failure.message);

if (process.env.ENQUEUES) await client.queue(worker.queue).enqueue();
await worker.run({ untilIdle: true });
