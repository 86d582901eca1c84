// The thread of a `Probe`.

import { parentPort, workerData } from "node:worker_threads";
import { type ProbeSetUp, serve } from "./server.js";

serve(workerData as ProbeSetUp, (refusal) => parentPort?.postMessage(refusal));
