import { options, worker } from "./bad.mjs";

await worker.run({ untilIdle: options.untilIdle });
