// Usage: node batches.mjs URL QUEUE CONCURRENCY SIZE
// Drains the jobs named `noop`, with a single handler if SIZE is 0, and prints the seconds taken.

import { createRequire } from "node:module";

const { Client } = createRequire(new URL("../../clients/typescript/package.json", import.meta.url))("acta-client");
const [url, queue, concurrency, size] = process.argv.slice(2);

const worker = new Client({ url }).worker(queue, { concurrency: Number(concurrency) });
if (Number(size) === 0) worker.handle("noop", () => undefined);
else worker.handleBatch("noop", { size: Number(size) }, () => undefined);

const startMs = performance.now();
await worker.run({ untilIdle: true });
console.log((performance.now() - startMs) / 1000);
