import { Client } from "acta-client";
import { createWorker, url } from "./jobs.ts";

const worker = createWorker(new Client({ url }), {
  concurrency: 2,
  // Each job runs in a child process, so that one that hangs or crashes cannot harm the others.
  isolation: { module: import.meta.url },
  // The worker stops within 30 seconds of SIGTERM. If its machine is lost, its jobs run again within 30 seconds.
  // In development it gives its jobs back at once, so that a restart does not wait for them.
  grace: process.argv.includes("--dev") ? "none" : "20s",
  lease: "20s",
});

await worker.run({ untilIdle: process.argv.includes("--until-idle") });
