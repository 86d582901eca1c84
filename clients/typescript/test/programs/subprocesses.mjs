// A worker whose handler starts programs, and waits to be killed.

import { spawn } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "acta-client";

const sleep = (seconds, options) => spawn("/bin/sleep", [seconds], { stdio: "ignore", ...options }).pid;
const client = new Client();
const isolation = process.argv[2] ? { module: import.meta.url } : undefined;
const worker = client.worker("plain/work", { isolation, lease: "1h" });

worker.handle(async () => {
  const pids = [sleep(100), sleep(100, { detached: true }), sleep(100, { env: {} })];
  // The private server looks for programs without the mark every 250 ms.
  await delay(1000);
  console.log("started", JSON.stringify(pids));
  await delay(100_000);
});

if (!process.send) {
  console.log("earlier", sleep(100));
  // The kernel counts the start of a process in hundredths of a second.
  await delay(50);
}
await worker.run();
