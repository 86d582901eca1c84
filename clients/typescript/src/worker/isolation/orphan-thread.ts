// Kills a child process whose parent has died. It is a thread, because a handler may block the event loop.

import { workerData } from "node:worker_threads";
import { setInterval } from "../../timers.js";
import { killFamily } from "./group.js";

const CHECK_MS = 200;

const { parent, marker } = workerData as { parent: number; marker: string };

setInterval(() => {
  if (process.ppid !== parent) killFamily(process.pid, marker);
}, CHECK_MS);
