// An isolated worker whose steps fail, crash, hang, are cancelled and wait for a limit.

import { writeSync } from "node:fs";
import { Client } from "acta-client";

const client = new Client({ logger: { warn() {}, error() {} } });
const worker = client.worker(process.argv[2], { isolation: { module: import.meta.url } });

worker.handle("count", (job) => {
  let tries = 0;
  const work = () => {
    writeSync(1, `try in run ${job.fence}\n`);
    if (++tries === 2 && job.fence === 1) process.exit(3);
    throw new Error("busy");
  };
  return job.step("llm", work, { maxAttempts: 3, backoff: "none" });
});
worker.handle("crash", (job) => job.step("render", () => process.exit(3)));
worker.handle("hang", (job) => job.step("render", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)));
worker.handle("cancel", (job) => job.step("cancel", () => client.cancel(job)).catch(() => "caught"));
worker.limit("model", { rate: "1/1h", stepsOnly: true }).handle("paced", async (job) => {
  for (const turn of [1, 2]) await job.step("llm", () => turn, { limit: "model" });
});

await worker.run({ untilIdle: true });
