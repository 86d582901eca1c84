// A worker with a short lease, for a single or a batch handler. ISOLATED gives it child processes.

import { Client } from "acta-client";

const isolation = process.env.ISOLATED ? { module: import.meta.url } : undefined;
const worker = new Client().worker(process.env.QUEUE, { concurrency: 1, lease: "2s", grace: "1m", isolation });
worker.handle("single", (job) => job.fence);
worker.handleBatch("batch", { size: 2 }, (jobs) => jobs.map(({ fence }) => fence));
await worker.run();
