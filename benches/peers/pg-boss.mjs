// pg-boss with 100 jobs in progress: `node pg-boss.mjs drain|latency URL`.

import { setTimeout } from "node:timers/promises";
import { PgBoss } from "pg-boss";

const [command, connectionString] = process.argv.slice(2);
const boss = await new PgBoss({ connectionString, useListenNotify: true }).start();
const options = { localConcurrency: 2, batchSize: 50, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5 };
await boss.createQueue("bench", { notify: true });

/**
 * Jobs per second, from the first start until the last completion is stored.
 * @param {number} total
 */
async function drain(total) {
  const batch = Array.from({ length: 1000 }, (_, number) => ({ data: { kind: "Empty", number, tenant: number } }));
  for (let added = 0; added < total; added += batch.length) await boss.insert("bench", batch);
  await boss.getDb().executeSql("VACUUM ANALYZE pgboss.job");
  const { promise, resolve } = Promise.withResolvers();
  let [start, left] = [0, total];
  await boss.work("bench", options, async (jobs) => {
    start ||= performance.now();
    left -= jobs.length;
    if (left === 0) resolve(null);
  });
  await promise;
  await boss.offWork("bench", { wait: true });
  return (1000 * total) / (performance.now() - start);
}

/** p50 and p99 of the time from a send to the handler's start. */
async function latency() {
  let started = Promise.withResolvers();
  await boss.work("bench", options, async () => started.resolve(performance.now()));
  const times = [];
  for (let number = 0; number < 360; number++) {
    await setTimeout(10 + (number % 17));
    started = Promise.withResolvers();
    const before = performance.now();
    await boss.send("bench", {});
    times.push((await started.promise) - before);
  }
  const sorted = times.slice(60).sort((a, b) => a - b);
  return `${sorted[150].toFixed(1)} / ${sorted[297].toFixed(1)}`;
}

// The first pass warms up the JIT compiler.
console.log(command === "drain" ? await drain(5000).then(() => drain(30000)) : await latency());
await boss.stop();
