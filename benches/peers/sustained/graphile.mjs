// graphile-worker under sustained load. The commands are described in `protocol.mjs`.
//
// A task identifier stands for a queue, because graphile-worker's named queues run one job at a time.
// It deletes a job on completion, so there is no history and nothing to prune.

import { Logger, makeWorkerUtils, run, WorkerPreset } from "graphile-worker";
import { connectionString, main } from "./protocol.mjs";

// The values that graphile-worker publishes with its own throughput figures.
const CONCURRENCY = 24;
const LOCAL_QUEUE_SIZE = 500;
const COMPLETE_BATCH_DELAY_MS = 0;

// The default logger writes to stdout.
const logger = new Logger(() => (level, message) => {
  if (level === "error" || level === "warning") console.error(message);
});

const preset = {
  extends: [WorkerPreset],
  worker: {
    connectionString,
    logger,
    concurrentJobs: CONCURRENCY,
    maxPoolSize: CONCURRENCY + 1,
    localQueue: { size: LOCAL_QUEUE_SIZE },
    completeJobBatchDelay: COMPLETE_BATCH_DELAY_MS,
    failJobBatchDelay: COMPLETE_BATCH_DELAY_MS,
  },
};

await main({
  async prepare(otherQueues) {
    const utils = await makeWorkerUtils({ preset });
    await utils.migrate();
    await utils.addJobs(otherQueues.map((identifier) => ({ identifier, payload: {} })));
    await utils.release();
  },

  async producer() {
    const utils = await makeWorkerUtils({ preset });
    return {
      add: (batch) => utils.addJobs(batch.map((payload) => ({ identifier: "bench", payload }))),
      close: () => utils.release(),
    };
  },

  async worker(started) {
    const runner = await run({ preset, taskList: { bench: started }, parsedCronItems: [], noHandleSignals: true });
    return { close: () => runner.stop() };
  },

  async count() {
    const utils = await makeWorkerUtils({ preset });
    const { rows } = await utils.withPgClient((client) =>
      client.query(`
        SELECT count(*) FILTER (WHERE task_identifier = 'bench') AS unfinished, count(*) AS stored
        FROM graphile_worker.jobs`),
    );
    await utils.release();
    return rows[0];
  },
});
