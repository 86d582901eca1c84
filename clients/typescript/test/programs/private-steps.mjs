// An isolated worker whose handlers make requests of their own, and return the ids of their processes.

import { Client } from "acta-client";

const worker = new Client().worker("plain/work", { isolation: { module: import.meta.url } });
await worker.handle((job) => job.step("save", () => process.pid)).run({ untilIdle: true });
