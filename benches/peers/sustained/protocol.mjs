// The commands that the sustained-load benchmark gives to a peer:
//
//   prepare URL               Creates the schema, the other queues and `HISTORY` finished jobs.
//   produce URL RATE SECONDS  Adds RATE jobs per second, and prints how many it added.
//   work URL                  Prints `ready`, then a line of `WAIT_MS:COUNT` pairs every 250 ms until stdin closes.
//   count URL                 Prints the number of unfinished jobs in the benchmark's queue, and of all stored jobs.

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {object} Payload
 * @property {number} number
 * @property {number} due When the job fell due, in microseconds of the monotonic clock.
 */

/**
 * @typedef {object} Peer
 * @property {(otherQueues: string[], history: number) => Promise<void>} prepare
 * @property {() => Promise<{ add: (batch: Payload[]) => Promise<unknown>, close: () => unknown }>} producer
 * @property {(started: (payload: Payload) => void) => Promise<{ close: () => unknown }>} worker
 * @property {() => Promise<{ unfinished: string, stored: string }>} count
 */

const TICKS_PER_SECOND = 50;
const MAX_BATCH = 1000;

const [command, , rate, seconds] = process.argv.slice(2);

/** The URL of the database. */
export const connectionString = process.argv[3];

const now = () => Number(process.hrtime.bigint() / 1000n);

/**
 * Jobs fall due on a fixed schedule, so the time that a slow call delays them counts as waiting.
 * @param {Peer} peer
 * @param {number} rate
 * @param {number} seconds
 */
async function produce(peer, rate, seconds) {
  const producer = await peer.producer();
  const start = now();
  const end = start + seconds * 1e6;
  /** @param {number} number */
  const due = (number) => start + Math.floor((number * TICKS_PER_SECOND) / rate) * (1e6 / TICKS_PER_SECOND);
  let next = 0;
  for (let time = start; time < end; time = now()) {
    const batch = [];
    for (; batch.length < MAX_BATCH && due(next) <= time; next++) batch.push({ number: next, due: due(next) });
    await (batch.length > 0 ? producer.add(batch) : sleep(Math.ceil((due(next) - time) / 1000)));
  }
  console.log(`${next}`);
  await producer.close();
}

/** @param {Peer} peer */
async function work(peer) {
  /** @type {Map<number, number>} */
  const waits = new Map();
  const report = () => {
    console.log(Array.from(waits, ([wait, count]) => `${wait}:${count}`).join(" "));
    waits.clear();
  };
  const worker = await peer.worker(({ due }) => {
    const wait = Math.floor((now() - due) / 1000);
    waits.set(wait, (waits.get(wait) ?? 0) + 1);
  });
  console.log("ready");
  const timer = setInterval(report, 250);
  await once(process.stdin.resume(), "end");
  await worker.close();
  clearInterval(timer);
  report();
}

/**
 * Runs the command that the process was started with.
 * @param {Peer} peer
 */
export async function main(peer) {
  if (command === "prepare") {
    const otherQueues = Array.from({ length: 300 }, (_, number) => `other-${number}`);
    await peer.prepare(otherQueues, Number(process.env.HISTORY ?? 1_000_000));
  } else if (command === "produce") {
    await produce(peer, Number(rate), Number(seconds));
  } else if (command === "work") {
    await work(peer);
  } else if (command === "count") {
    const { unfinished, stored } = await peer.count();
    console.log(`${unfinished} ${stored}`);
  } else {
    throw new Error("expected prepare, produce, work or count");
  }
}
