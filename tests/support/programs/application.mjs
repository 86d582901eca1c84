// The TypeScript program behind `support.application`. It reads one call from each line, and answers with one line.

import { EventEmitter, once } from "node:events";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const { Client } = createRequire(new URL("../../../clients/typescript/package.json", import.meta.url))("acta-client");

const NAME = "work";

const client = new Client();
const handler = new EventEmitter();
let runs = 0;

async function handle(job) {
  for (let nth = 0; nth < (job.payload.steps ?? 0); nth++) await job.step(String(nth), () => ({}));
  for (let nth = 0; nth < (job.payload.lines ?? 0); nth++) await job.log(String(nth));
  runs += 1;
  handler.emit("run");
}

const calls = {
  add: (queue, payload) => client.queue(queue).enqueue(payload, { name: NAME }),
  add_many: (queue, count) => client.queue(queue).enqueueMany(Array(count).fill({ name: NAME, payload: {} })),
  start_worker(queues, options) {
    new Client().worker(queues, options).handle(NAME, handle).run();
  },
  async await_runs(count) {
    while (runs < count) await once(handler, "run");
    runs -= count;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...values] = JSON.parse(line);
  await calls[name](...values);
  console.log("done");
}
// The caller has ended, and the server with it, so the workers could not sign off.
process.exit(0);
