// An isolated worker whose handlers make requests of their own, and return the ids of their processes.

import { readFileSync } from "node:fs";
import { Client } from "acta-client";

// Only a handler's process has a channel. Nothing may reap what it leaves, as in a container.
if (process.send) {
  const children = `/proc/self/task/${process.pid}/children`;
  process.on("exit", () => console.log(`children: [${readFileSync(children, "utf8")}]`));
}

const worker = new Client().worker("plain/work", { isolation: { module: import.meta.url } });
await worker.handle((job) => job.step("save", () => process.pid)).run({ untilIdle: true });
