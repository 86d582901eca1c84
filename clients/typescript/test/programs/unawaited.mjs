// A worker whose handlers start two branches, and await one after the other.

import { setTimeout as delay } from "node:timers/promises";
import { Client } from "acta-client";

const { QUEUE, ISOLATED, LISTENER, ACTA_URL } = process.env;
const client = new Client({ logger: { warn() {}, error() {} } });
const worker = client.worker(QUEUE, { lease: "1s", ...(ISOLATED && { isolation: { module: import.meta.url } }) });

if (LISTENER) {
  process.on("unhandledRejection", ({ message }) => {
    console.log(`heard ${message}`);
    process.exit(7);
  });
}

function handle(name, branch) {
  worker.handle(name, async (job) => {
    const [first, second] = [branch(job, 0), branch(job, 1)];
    return [await first, await second];
  });
}

const sleep = (job, turn) => job.sleep("1h", { step: `rest-${turn}` });
const checkForever = async (job) => {
  for (;;) await delay(5).then(() => job.check());
};

async function takeAway({ id, fence, raw }) {
  const body = JSON.stringify({ robot: raw.claimedBy, settlements: [{ id, fence, outcome: "succeeded" }] });
  const headers = { "content-type": "application/json" };
  await fetch(`${ACTA_URL}/queues/${QUEUE}/settle`, { method: "POST", headers, body });
}

handle("sleep", async (job, turn) => void (await sleep(job, turn)));
handle("any", (job, turn) => Promise.any([sleep(job, turn)]));
handle("cleanup", (job, turn) => sleep(job, turn).finally(() => delay(turn * 50)));
handle("caught", (job, turn) => sleep(job, turn).catch((error) => (turn ? Promise.reject(error) : delay(50))));
handle("clash", async (job) => void (await job.step("pay", () => 1)));
handle("late", async (job, turn) => {
  await delay(turn * 50);
  await job.step(`pay-${turn}`, () => Promise.reject(new Error("declined")));
});
handle("cancel", (job, turn) =>
  turn ? delay(60_000, 0, { signal: job.signal }) : client.cancel(job).then(() => checkForever(job)),
);
handle("lost", async (job, turn) => {
  if (turn) await takeAway(job);
  await checkForever(job);
});
handle("own", (job, turn) => sleep(job, turn).catch(() => (turn ? Promise.reject(new Error("own")) : delay(50))));

await worker.run({ untilIdle: true });
await delay(100);
