// An isolated worker with the middleware of the module in RECIPE. Each process prints the errors that Sentry would send.

import { setTimeout as sleep } from "node:timers/promises";
import * as Sentry from "@sentry/node";
import { Client } from "acta-client";

const sending = [];
async function send([, items]) {
  await sleep(20); // so that an exit without a flush loses the report
  for (const [{ type }, body] of items) if (type === "event") console.log(body.exception.values[0].value);
  return {};
}
Sentry.init({
  dsn: "http://key@sentry.invalid/1",
  transport: () => ({
    send: (envelope) => (sending.push(send(envelope)), sending.at(-1)),
    flush: () => Promise.all(sending).then(() => true),
  }),
});

function fail(message) {
  throw new Error(message);
}

const { sentry } = await import(process.env.RECIPE);
const isolation = { module: import.meta.url, maxJobs: 3 };
const worker = new Client({ middleware: [sentry] }).worker(process.env.QUEUE, { isolation });
worker.handleBatch("row", { size: 2 }, () => [1, new Error("in a batch")]);
worker.handle("fail", () => fail("single"));
worker.handle("crash", () => new Promise(() => setImmediate(fail, "uncaught")));
await worker.run({ untilIdle: true });
