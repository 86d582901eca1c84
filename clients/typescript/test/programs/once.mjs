// An isolated worker whose handlers allow no retry.

import { Client, defineJob } from "acta-client";

const define = (name) => defineJob({ name, queue: process.argv[2], defaults: { maxAttempts: 1 } });

await new Client()
  .worker(process.argv[2], { isolation: { module: import.meta.url } })
  .handle(define("throw"), () => Promise.reject(new Error("declined")))
  .handle(define("die"), () => process.kill(process.pid, "SIGKILL"))
  .run({ untilIdle: true });
