// An isolated worker with encryption, which has a new process for each job.

import { Client, encryption } from "acta-client";

await new Client({ middleware: [encryption({ keys: process.env.KEYS })] })
  .worker(process.argv[2], { isolation: { module: import.meta.url, maxJobs: 1 } })
  .handle((job) => job.step("wrap", () => [job.payload]))
  .run();
