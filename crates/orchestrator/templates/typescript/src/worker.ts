import { Client } from "acta-client";
import { createWorker } from "./jobs.js";

// Isolation runs each job in a child process, so that one that hangs or crashes cannot harm the others.
const worker = createWorker(new Client(), { concurrency: 2, isolation: { module: import.meta.url } });

await worker.run({ untilIdle: process.argv.includes("--until-idle") });
