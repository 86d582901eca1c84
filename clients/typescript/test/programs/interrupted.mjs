// A worker whose jobs meet crashes, signals, freezes and blocked loops. Its arguments are a queue and its options.

import { execFile, execSync, spawn } from "node:child_process";
import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "acta-client";

const { isIsolated, ...options } = JSON.parse(process.argv[3]);
const isolation = isIsolated ? { module: import.meta.url } : undefined;
const worker = new Client().worker(process.argv[2], { ...options, isolation });

const announce = (...pids) => writeSync(1, `${JSON.stringify(pids)}\n`);
const hang = () => new Promise(() => undefined);
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const hasRun = ({ raw }) => Boolean(raw.lostLeases || raw.interruptions);

worker.handle("hang-once", async (job) => {
  if (hasRun(job)) return;
  // A freeze before its first `await` would look like a block of its own.
  await delay(1);
  announce(process.pid);
  await hang();
});

worker.handleBatch("batch", { size: 50 }, async ([job]) => {
  if (hasRun(job)) return;
  announce(process.pid);
  await hang();
});

worker.handle("step", (job) => (hasRun(job) ? undefined : job.step("work", () => 1)));

worker.handle("block-at-once", ({ payload }) => block(payload));

worker.handle("block-later", async ({ payload }) => {
  await delay(10);
  block(payload ?? Infinity);
  await hang();
});

worker.handle("neighbour", async (job) => {
  await delay(200);
  await job.check();
});

worker.handle("sleeper", async (job) => {
  for (let count = 0; count < 6; count++) await job.sleep("1h", { step: "rest" });
  const running = promisify(execFile)("sleep", ["600"]);
  announce(running.child.pid);
  await running;
});

worker.handle("browse", () => {
  // Only its ancestry gives the first away, and only its environment the second.
  const browser = spawn("/bin/sleep", ["600"], { detached: true, stdio: "ignore", env: {} });
  const orphan = execSync("setsid sleep 600 > /dev/null 2>&1 & echo $!");
  announce(browser.pid, Number(orphan));
  block(Infinity);
});

await worker.run();
