// The thread of a `Standby`. It sends requests only while the worker's ticks stand still.

import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { Http } from "../http.js";
import { messageOf } from "../thrown.js";
import { performance } from "../timers.js";
import { Transport } from "../transport.js";
import { MAX_PER_REQUEST, MIN_TRY_MS } from "./leases.js";
import { Link, NO_RETRY } from "./link.js";
import type { Change, Deadline, StandbySetUp } from "./standby.js";

// A loop that is blocked for longer may never go on. Its jobs are then left to other workers.
const MAX_BLOCK_MS = 5 * 60_000;
// For how many ticks a call must be seen blocking. After a freeze, this thread may merely be the first to wake.
const WITNESS_TICKS = 3;

const { address, queue, robot, lease, ticks, tickMs, blame } = workerData as StandbySetUp;
// `console` and the application's logger need the blocked thread.
const logger = { warn: (message: string) => void writeSync(2, `acta: ${message}\n`) };
const pems = address.ca?.map((pem) => Buffer.from(pem));
// The worker has given the same warnings about its settings.
const transport = new Transport(address.url, address.token, pems, { warn: () => undefined });
const link = Link.open(new Http(transport, Infinity, logger), queue, robot);
const held = new Map<string, { id: string; fence: number; queue: string; intervalMs: number; deadline?: Deadline }>();
let dueMs = 0;

parentPort?.on("message", (message: Change | Deadline) => {
  if ("serial" in message) {
    const job = held.get(`${message.id} ${message.fence}`);
    if (job) job.deadline = message;
    return;
  }
  const { removed, added, intervalMs } = message;
  for (const [id, fence] of removed) held.delete(`${id} ${fence}`);
  for (const [id, fence, queue] of added) held.set(`${id} ${fence}`, { id, fence, queue, intervalMs });
});

async function renew(queue: string, tryMs: number): Promise<void> {
  const items = [...held.values()].filter((job) => job.queue === queue).map(({ id, fence }) => ({ id, fence }));
  while (items.length > 0) {
    const body = JSON.stringify({ robot, lease, items: items.splice(0, MAX_PER_REQUEST) });
    await link.send({ method: "POST", path: `/queues/${queue}/heartbeat`, body, retry: NO_RETRY, tryMs });
  }
}

/** Renews the leases while the event loop is blocked, and returns once it runs again. */
async function coverBlock(isBlocked: () => boolean): Promise<void> {
  const endMs = performance.now() + MAX_BLOCK_MS;
  let hasWarned = false;
  for (; isBlocked() && performance.now() < endMs; await delay(tickMs)) {
    if (performance.now() < dueMs || held.size === 0) continue;
    const intervalMs = [...held.values()].reduce((least, job) => Math.min(least, job.intervalMs), Infinity);
    dueMs = performance.now() + intervalMs;
    try {
      const queues = new Set(Array.from(held.values(), (job) => job.queue));
      await Promise.all(Array.from(queues, (each) => renew(each, Math.max(intervalMs, MIN_TRY_MS))));
    } catch (error) {
      if (!hasWarned) logger.warn(`a heartbeat failed: ${messageOf(error)}`);
      hasWarned = true;
    }
  }
  if (isBlocked()) {
    logger.warn(
      `the event loop of the worker of ${queue} has been blocked for 5 minutes, so its leases will expire; ` +
        "give the worker `isolation`, which can kill a handler",
    );
  }
  while (isBlocked()) await delay(tickMs);
}

async function watch(): Promise<never> {
  for (;;) {
    const seen = Atomics.load(ticks, 0);
    await delay(2 * tickMs);
    await coverBlock(() => Atomics.load(ticks, 0) === seen);
  }
}

async function reportIfOverdue(serial: number): Promise<void> {
  const job = [...held.values()].find(({ deadline }) => deadline?.serial === serial);
  if (!job?.deadline || process.hrtime.bigint() < job.deadline.atNs) return;
  const body = `{"robot":${JSON.stringify(robot)},"settlements":[${job.deadline.settlements}]}`;
  job.deadline = undefined;
  logger.warn(`the handler of ${job.id} blocks the event loop past its timeout`);
  await link
    .send({ method: "POST", path: `/queues/${job.queue}/settle`, body })
    .catch((error: unknown) => logger.warn(`could not record the timeout of ${job.id}: ${messageOf(error)}`));
}

async function witness(): Promise<never> {
  for (let stillTicks = 0; ;) {
    const seen = Atomics.load(ticks, 0);
    const serial = Atomics.load(blame.candidate, 0);
    await delay(tickMs);
    const isStill = Atomics.load(ticks, 0) === seen && Atomics.load(blame.candidate, 0) === serial;
    stillTicks = isStill ? stillTicks + 1 : 0;
    if (stillTicks < WITNESS_TICKS) continue;
    Atomics.store(blame.witnessed, 0, serial);
    void reportIfOverdue(serial);
  }
}

void watch();
void witness();
