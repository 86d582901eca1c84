// A worker whose standby thread or child process sends a request.

import { Client } from "acta-client";

const [queue, isIsolated] = process.argv.slice(2);
const isolation = isIsolated ? { module: import.meta.url } : undefined;
const worker = new Client().worker(queue, { isolation });

worker.handle("exit", () => process.exit(0));
worker.handle("step", (job) => job.step("save", () => "saved"));

await worker.run({ untilIdle: true });
