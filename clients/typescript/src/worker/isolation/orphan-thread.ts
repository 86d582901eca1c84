// Kills a child process whose parent has died. It also measures freezes. It is a thread, because a handler may
// block the event loop.

import { parentPort, workerData } from "node:worker_threads";
import { setInterval } from "../../runtime/timers.js";
import { beat, newPulse, takeFrozenMs } from "../freezes.js";
import { killFamily } from "./group.js";

const CHECK_MS = 100;

const { parent, marker } = workerData as { parent: number; marker: string };

const pulse = newPulse();

beat(pulse);
setInterval(() => {
  if (process.ppid !== parent) killFamily(process.pid, marker);
  const frozenMs = takeFrozenMs(pulse);
  if (frozenMs > 0) parentPort?.postMessage(frozenMs);
}, CHECK_MS);
