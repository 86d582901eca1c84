// The start of a child process. It finds the worker, whose own copy of the package then runs the jobs.

import { messageOf, traceOf } from "../../model/thrown.js";
import { hasBrand } from "../../runtime/copies.js";
import { program } from "../../runtime/program.js";
import { ignoreSignals } from "../signals.js";
import { startThread } from "../threads.js";
import type { Worker } from "../worker.js";
import { borrow } from "./borrow.js";
import { IS_DETACHED, killFamily } from "./group.js";
import { type Load, LOADING_VARIABLE, report } from "./messages.js";

/** The source of orphan-thread.ts, from scripts/bundling.mjs. */
declare const ORPHAN_THREAD: string;

let isInJob = () => false;

/** Ends this process with its parent, and tells the parent when it was frozen. */
function watchOverProcess(marker: string): void {
  process.on("disconnect", () => killFamily(process.pid, marker));
  if (!IS_DETACHED) return;
  const thread = startThread(ORPHAN_THREAD, { parent: process.ppid, marker }, (error) =>
    console.error("acta: cannot watch the parent process:", error),
  );
  // A listener would keep the process alive.
  thread?.on("message", (frozenMs: number) => report({ kind: "frozen", frozenMs })).unref();
}

function isWorkerOf(queue: string, value: unknown): value is Worker {
  return hasBrand(value, "Worker") && (value as Worker).queue === queue;
}

async function importWorkers({ module, queue }: Load): Promise<Worker[]> {
  const exported = (await import(module)) as Record<string, unknown>;
  // The exports of a CommonJS module are its default export.
  const values = [...Object.values(exported), ...Object.values(Object(exported.default) as Record<string, unknown>)];
  return values.filter((value) => isWorkerOf(queue, value));
}

function findWorker(order: Load): Promise<Worker> {
  const { queue, handlers, isProgram } = order;
  const fits = (worker: Worker) => worker.parts().handlers.describe() === handlers;
  return new Promise((resolve, reject) => {
    let need = `it must export the worker of ${queue}`;
    if (isProgram) {
      need += ", or run it without first awaiting another worker";
      program.isStarting = true;
      program.intercept = (worker) => {
        if (isWorkerOf(queue, worker) && fits(worker)) resolve(worker);
        return !isInJob();
      };
    }
    process.once("beforeExit", () => reject(new Error(need)));
    importWorkers(order).then((workers) => {
      if (workers.length > 0) need = `its worker of ${queue} must have these handlers once it is imported: ${handlers}`;
      const found = workers.find(fits);
      if (found) resolve(found);
      else if (!isProgram) reject(new Error(need));
    }, reject);
  });
}

async function load(order: Load): Promise<void> {
  if (order.loan) borrow(order.loan);
  // A program that ends without running its worker must be noticed.
  if (order.isProgram) process.channel?.unref();
  const worker = await findWorker(order).finally(() => process.channel?.ref());
  // The processes that a handler starts may run workers of their own.
  Reflect.deleteProperty(process.env, LOADING_VARIABLE);
  program.isStarting = false;
  ({ isInJob } = worker.serveParent(order));
  report({ kind: "ready" });
}

// The last option is `--eval` with this source. A handler's own processes must not inherit it, and `ps` should not show
// it.
process.execArgv.splice(-2);
if (process.platform !== "win32") process.title = "node (acta child)";
watchOverProcess(process.env[LOADING_VARIABLE] as string);
ignoreSignals();
process.once("message", (order: Load) => {
  load(order).catch((error: unknown) => {
    console.error(traceOf(error));
    report({ kind: "refused", why: messageOf(error) });
  });
});
