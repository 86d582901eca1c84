// The TypeScript worker of the scenarios with bad jobs and robots, which bad-main.mjs runs. bad.py has the same jobs.

import { AsyncLocalStorage } from "node:async_hooks";
import { execFile, execSync, spawn } from "node:child_process";
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { Client } = require("acta-client");

export const options = JSON.parse(process.env.OPTIONS);
export const worker = new Client().worker("plain/q", {
  concurrency: options.concurrency ?? 4,
  prefetch: options.prefetch,
  grace: (options.grace ?? 60) * 1000,
  lease: options.lease && options.lease * 1000,
  health: options.health,
  robot: options.robot,
  isolation: options.isolation && { module: import.meta.url, ...options.isolation },
});
if (existsSync("unloadable")) {
  rmSync("unloadable");
  process.exit(4);
}
if (options.diesOnReceipt) process.prependListener("message", ({ kind }) => kind === "start" && process.exit(1));
const tenant = new AsyncLocalStorage();
const kept = [];

const record = (event) => appendFileSync("events", `${event}\n`);

function leaveChild(job) {
  writeFileSync(`${job.lane}.pids`, `${process.pid} ${spawn("sleep", ["600"], { stdio: "ignore" }).pid}`);
  record("left");
}

function isAlive(pid) {
  try {
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

function swapTenant(job) {
  const seen = tenant.getStore() ?? null;
  tenant.enterWith(job.id);
  return seen;
}

worker.handle("healthy", (job) => {
  record(job.id);
  const pids = `${job.lane}.pids`;
  return { pid: process.pid, overlaps: existsSync(pids) && readFileSync(pids, "utf8").split(" ").some(isAlive) };
});

for (const name of ["neighbour", "neighbour-async"]) {
  worker.handle(name, async (job) => {
    record(job.id);
    await sleep(30);
  });
}

worker.handle("row", async () => {
  await sleep(30);
  if (options.isBroken || existsSync("outage")) {
    record("refused");
    throw new Error("no answer, no luck");
  }
  record("booked");
});

worker.handle("late", async (job) => {
  if (job.fence > 1) return;
  while (!(job.signal.aborted && existsSync("go"))) await sleep(10);
  await job.log("too late");
  await job.attach({ name: "late.txt", data: Buffer.from("evidence") });
  record("attached");
});

worker.handle("block", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));

worker.handle("hang", () => new Promise(() => record("hanging")));

async function linger() {
  record("lingering");
  while (!existsSync("go")) await sleep(10);
}

worker.handle("linger", linger);
worker.handle("linger-async", linger);

worker.handle("report", async (job) => {
  await linger();
  await job.progress("nearly done");
});

// Leaves a child without its environment, and an orphan. Each has a session of its own.
worker.handle("detach", (job) => {
  const child = spawn("sleep", ["600"], { detached: true, stdio: "ignore", env: {} });
  const orphan = execSync("setsid sleep 600 > /dev/null 2>&1 & echo $!");
  writeFileSync(`${job.lane}.pids`, `${child.pid} ${Number(orphan)}`);
  return new Promise(() => record("left"));
});

worker.handle("spin", (job) => {
  leaveChild(job);
  while (!existsSync("go"));
});

worker.handle("leave", (job) => {
  leaveChild(job);
  return sleep(600_000, undefined, { signal: job.signal });
});

worker.handle("exit", (job) => {
  leaveChild(job);
  process.exit(3);
});

worker.handle("abort", () => process.abort());

worker.handle("kill", () => process.kill(process.pid, "SIGKILL"));

worker.handle("exhaust", () => {
  for (;;) kept.push(new Array(1_000_000).fill(1));
});

worker.handle("flood", () => {
  for (let line = 0; line < 1000; line++) console.log("x".repeat(50_000));
  return "x".repeat(2 ** 21);
});

worker.handle("grow", () => {
  kept.push(Buffer.alloc(300_000_000, "x"));
  return { pid: process.pid };
});

const run = ({ lane }) =>
  promisify(execFile)("sh", ["-c", `echo ${process.pid} $$ > ${lane}.pids; echo left >> events; exec sleep 600`]);

worker.handle("run", run);

worker.handle("sleep-and-run", async (job) => {
  for (let count = 0; count < 6; count++) await job.sleep(200, { step: "pause" });
  await run(job);
});

worker.handle("signal", () => promisify(execFile)("sh", ["-c", "kill 0"]));

worker.handle("forget", () => {
  (async () => {
    while (!existsSync("go")) await sleep(10);
    throw new Error("forgotten");
  })();
});

worker.handle("outlast", async () => {
  writeFileSync("go", "");
  while (!readFileSync("log", "utf8").includes("forgotten")) await sleep(10);
  return { pid: process.pid };
});

worker.handle("tenant", swapTenant);

worker.handle("tenant-async", async (job) => {
  await sleep(0);
  return swapTenant(job);
});

worker.handle("durable", async (job) => {
  const paid = await job.step("pay", () => {
    record("paid");
    return 2n ** 64n + 1n;
  });
  const approved = await job.waitForSignal("approved", { step: "approval" });
  await job.log("approved");
  const input = await job.attachments.bytes("in.txt");
  await job.attach({ name: "out.txt", data: Buffer.from(input.toString().toUpperCase()) });
  await job.spawn("one", [{ name: "healthy" }]);
  return [paid, approved, (await job.waitForChildren({ step: "child" })).counts.succeeded];
});
