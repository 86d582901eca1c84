// The TypeScript worker for streams.py. Its argument is the database's URL. A token is its own time.

import { setTimeout } from "node:timers/promises";
import { Client } from "../../clients/typescript/dist/index.mjs";

async function talk(job, [count, intervalS]) {
  for (let number = 0; number < count; number++) {
    await job.emit(Number(process.hrtime.bigint()) / 1e9);
    if (intervalS) await setTimeout(intervalS * 1000);
  }
}

const worker = new Client({ url: process.argv[2] }).worker("plain/bench", { concurrency: 20 });
console.log("ready");
await worker.handle((job) => job.step("llm", () => talk(job, job.payload))).run();
