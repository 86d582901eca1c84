// The thread of a `Standby`. It sends requests only while the worker's ticks stand still.

import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { UnavailableError } from "../model/errors.js";
import { messageOf } from "../model/thrown.js";
import { ChildTransport } from "../private-server/child-transport.js";
import { performance } from "../runtime/timers.js";
import { Http } from "../transport/http.js";
import { HttpTransport } from "../transport/http-transport.js";
import type { Address } from "../transport/transport.js";
import { beat } from "./freezes.js";
import { MAX_PER_REQUEST, MIN_TRY_MS } from "./leases.js";
import { isRefusedBody, Link, NO_RETRY } from "./link.js";
import { replacement, settleBody, settlementOf } from "./outcome.js";
import type { Change, Exit, Move, StandbySetUp } from "./standby.js";
import { type Block, type CalledJob, type Ending, MAX_BLOCK_MS, sharedNowMs, StandbyJobs } from "./standby-jobs.js";

// For how many ticks a call must be seen blocking. After a freeze, this thread may merely be the first to wake.
const WITNESS_TICKS = 3;

const { queue, robot, lease, ticks, tickMs, blame } = workerData as StandbySetUp;
// `console` and the application's logger need the blocked thread.
const logger = { warn: (message: string) => void writeSync(2, `acta: ${message}\n`) };
const jobs = new StandbyJobs();
let current: Link | undefined;
let ledger: string | undefined;
let dueMs = 0;

parentPort?.on("message", (message: Change | CalledJob[] | Move | Exit) => {
  if (Array.isArray(message)) return message.forEach((job) => jobs.update(job));
  if ("address" in message) return moveTo(message.address);
  if ("done" in message) return void reportExit(message);
  ({ ledger } = message);
  for (const [id, fence] of message.removed) jobs.remove(id, fence);
  for (const job of message.added) jobs.add(job);
});

function moveTo(address: Address | undefined): void {
  current?.close();
  const transport = address && (address.isPrivate ? new ChildTransport(address) : new HttpTransport(address));
  current = transport && Link.open(new Http(transport, Infinity, logger), queue, robot);
}

function link(): Link {
  if (!current) throw new UnavailableError("the private server is not running");
  current.http.ledger = ledger;
  return current;
}

async function reportExit({ worker, settles, done }: Exit): Promise<void> {
  const send = async ([queue, body]: [string, string]) =>
    link().send({ method: "POST", path: `/queues/${queue}/settle`, body, retry: NO_RETRY });
  // The report takes back the jobs of a settle that fails.
  await Promise.allSettled(settles.map(send));
  try {
    // The worker's last long poll may take a job that was just given back.
    while ((await link().reportDeaths([worker], { retry: NO_RETRY })).body.count > 0);
    Atomics.store(done, 0, 1);
  } catch {
    // The main thread logs that.
    Atomics.store(done, 0, -1);
  }
  Atomics.notify(done, 0);
}

async function renew(queue: string, tryMs: number): Promise<void> {
  const items = jobs.unsettled.filter((job) => job.queue === queue).map(({ id, fence }) => ({ id, fence }));
  while (items.length > 0) {
    const body = JSON.stringify({ robot, lease, items: items.splice(0, MAX_PER_REQUEST) });
    await link().send({ method: "POST", path: `/queues/${queue}/heartbeat`, body, retry: NO_RETRY, tryMs });
  }
}

/** Renews the leases while the event loop is blocked, and returns once it runs again. */
async function coverBlock(isBlocked: () => boolean): Promise<void> {
  const endMs = performance.now() + MAX_BLOCK_MS;
  let hasWarned = false;
  for (; isBlocked() && performance.now() < endMs; await delay(tickMs)) {
    const held = performance.now() < dueMs ? [] : jobs.unsettled;
    if (held.length === 0) continue;
    const intervalMs = held.reduce((least, job) => Math.min(least, job.intervalMs), Infinity);
    dueMs = performance.now() + intervalMs;
    try {
      const queues = new Set(held.map((job) => job.queue));
      await Promise.all(Array.from(queues, (each) => renew(each, Math.max(intervalMs, MIN_TRY_MS))));
    } catch (error) {
      if (!hasWarned) logger.warn(`a heartbeat failed: ${messageOf(error)}`);
      hasWarned = true;
    }
  }
  if (isBlocked()) {
    logger.warn(
      `the event loop of the worker of ${queue} has been blocked for 5 minutes, so it gives up its jobs; ` +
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

/** The jobs are of one queue, and fit into one request. */
async function settle(queue: string, endings: Ending[]): Promise<void> {
  const settlements = endings.map(({ job, outcome }) => settlementOf(job, outcome));
  try {
    await link().send({ method: "POST", path: `/queues/${queue}/settle`, body: settleBody(robot, settlements) });
  } catch (error) {
    if (!isRefusedBody(error) || !endings.some(({ outcome }) => outcome.facts)) throw error;
    const why = messageOf(error);
    const replaced = endings.map(({ job, outcome }) => ({ job, outcome: replacement(outcome, why, Date.now()) }));
    await settle(queue, replaced);
  }
}

function report(endings: Ending[], warning: (id: string) => string): void {
  const id = endings[0]?.job.id;
  if (!id) return;
  logger.warn(warning(id));
  const warn = (error: unknown) => logger.warn(`could not record the outcome of ${id}: ${messageOf(error)}`);
  for (const [queue, left] of Map.groupBy(endings, ({ job }) => job.queue)) {
    while (left.length > 0) settle(queue, left.splice(0, MAX_PER_REQUEST)).catch(warn);
  }
}

function settleOverdue(block: Block): void {
  const nowMs = sharedNowMs();
  report(jobs.takeTimedOut(block, nowMs), (id) => `the handler of ${id} blocks the event loop past its timeout`);
  const neighbours = jobs.takeNeighbours(block, nowMs);
  report(neighbours, () => `the event loop stays blocked, so ${neighbours.length} jobs are given back`);
}

/** Each block lasts until the loop has moved, or another call has taken it. */
async function witnessBlocks(): Promise<never> {
  for (;;) {
    const [seen, serial] = [Atomics.load(ticks, 0), Atomics.load(blame.candidate, 0)];
    const startMs = performance.now();
    for (let stillTicks = 1; ; stillTicks++) {
      await delay(tickMs);
      beat(blame.pulse);
      if (Atomics.load(ticks, 0) !== seen || Atomics.load(blame.candidate, 0) !== serial) break;
      if (stillTicks < WITNESS_TICKS) continue;
      Atomics.store(blame.witnessed, 0, serial);
      const frozenMs = Atomics.load(blame.pulse.frozenMs, 0);
      settleOverdue({ serial, blockedMs: performance.now() - startMs - frozenMs, frozenMs });
    }
  }
}

beat(blame.pulse);
parentPort?.postMessage("started");
void watch();
void witnessBlocks();
