// graphile-worker at concurrency 100: `node graphile.mjs migrate|starts|drain URL [plain|batching]`.

import { makeWorkerUtils, run, WorkerPreset } from "graphile-worker";

const [command, connectionString, mode] = process.argv.slice(2);
const batching = mode === "batching" ? { localQueue: { size: 2000 }, completeJobBatchDelay: 5 } : {};
const preset = { extends: [WorkerPreset], worker: { connectionString, concurrentJobs: 100, maxPoolSize: 102, ...batching } };
const utils = await makeWorkerUtils({ connectionString });
await utils.migrate();

/**
 * Jobs per second, from the first start until the last completion is stored.
 * @param {number} total
 */
async function drain(total) {
  const batch = Array.from({ length: 1000 }, (_, number) => ({ identifier: "task", payload: { kind: "Empty", number, tenant: number } }));
  for (let added = 0; added < total; added += batch.length) await utils.addJobs(batch);
  await utils.withPgClient((client) => client.query("VACUUM ANALYZE graphile_worker._private_jobs"));
  const { promise, resolve } = Promise.withResolvers();
  let [start, left] = [0, total];
  const task = async () => {
    start ||= performance.now();
    if (--left === 0) resolve(null);
  };
  const runner = await run({ preset, taskList: { task }, noHandleSignals: true });
  await promise;
  await runner.stop();
  return (1000 * total) / (performance.now() - start);
}

if (command === "starts") {
  await run({ preset, taskList: { task: async () => console.log(`${process.hrtime.bigint()}`) } });
} else if (command === "drain") {
  const jobs = mode === "batching" ? 30000 : 6000;
  // The first pass warms up the JIT compiler.
  await drain(jobs / 3);
  console.log(await drain(jobs));
} else {
  console.log("SELECT 1 FROM graphile_worker.add_job('task')");
}
await utils.release();
