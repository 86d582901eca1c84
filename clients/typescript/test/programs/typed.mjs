// An isolated worker whose schemas refuse every payload but a number.

import { Client, defineJob } from "acta-client";

const validate = (value) => (typeof value === "number" ? { value } : { issues: [{ message: "not a number" }] });
const define = (name) => defineJob({ name, queue: process.argv[2], schema: { "~standard": { version: 1, validate } } });

await new Client()
  .worker(process.argv[2], { isolation: { module: import.meta.url } })
  .handle(define("one"), () => undefined)
  .handleBatch(define("many"), { size: 2 }, () => undefined)
  .run({ untilIdle: true });
