// An isolated worker with prefetch, whose handler holds its limit.

import { Client } from "acta-client";

await new Client()
  .worker(process.argv[2], { prefetch: 2, isolation: { module: import.meta.url } })
  .handle((job) => job.holdLimit("1h"))
  .run({ untilIdle: true, waitForLimits: false });
