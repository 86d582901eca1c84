// Usage: node batches.mjs URL QUEUE CONCURRENCY SIZE [KEY]
// Drains the jobs named `noop`, with a single handler if SIZE is 0, and prints the seconds taken.

import { createRequire } from "node:module";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { Client, encryption } = require("acta-client");
const [url, queue, concurrency, size, keys] = process.argv.slice(2);

const middleware = keys ? [encryption({ keys })] : [];
const worker = new Client({ url, middleware }).worker(queue, { concurrency: Number(concurrency) });
if (Number(size) === 0) worker.handle("noop", (job) => job.payload ?? undefined);
else worker.handleBatch("noop", { size: Number(size) }, () => undefined);

const startMs = performance.now();
await worker.run({ untilIdle: true });
console.log((performance.now() - startMs) / 1000);
