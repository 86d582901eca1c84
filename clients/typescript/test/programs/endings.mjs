// A worker whose jobs meet what is special to Node.js: a blocked loop, and signals that wait for it. Its arguments are
// a queue and its options.

import { execSync } from "node:child_process";
import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "acta-client";

const { isIsolated, ...options } = JSON.parse(process.argv[3]);
const isolation = isIsolated ? { module: import.meta.url } : undefined;
const worker = new Client().worker(process.argv[2], { ...options, isolation });

const announce = () => writeSync(1, `${process.pid}\n`);
const hang = () => new Promise(() => undefined);
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

worker.handle("hang", () => (announce(), hang()));

worker.handle("block", ({ payload }) => (announce(), block(payload ?? Infinity), hang()));

worker.handle("block-later", async () => {
  await delay(100);
  block(Infinity);
});

worker.handle("freeze", () => (announce(), process.kill(process.pid, "SIGSTOP"), hang()));

worker.handle("signal", () => execSync(`kill -TERM ${isIsolated ? process.ppid : process.pid}; exit 1`));

await worker.run();
