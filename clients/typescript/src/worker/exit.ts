// Gives a worker's jobs back if the process exits under it, and says why it does.

import { ShutdownError } from "../model/errors.js";
import { traceOf } from "../model/thrown.js";
import type { Intake } from "./intake.js";
import { origin } from "./origin.js";
import { settleBody, stopped } from "./outcome.js";
import type { QueueWorker } from "./queue-worker.js";
import type { QueueWorkers } from "./queue-workers.js";
import type { Siblings } from "./siblings.js";
import { hasReceivedSignal, SIGNAL_CODES } from "./signals.js";
import type { Exit, Standby } from "./standby.js";

interface Running {
  queueWorkers: QueueWorkers;
  intake: Intake;
  standby: Standby;
  siblings: Siblings;
}

const MAX_NAMED = 20;

/** One pair of listeners serves all workers, because Node.js warns of more than ten. */
const running = new Set<Running>();

/** Returns a function that ends this. */
export function guardExit(worker: Running): () => void {
  if (running.size === 0) process.on("uncaughtExceptionMonitor", logUncaught).on("exit", giveBack);
  running.add(worker);
  return () => {
    running.delete(worker);
    if (running.size === 0) process.off("uncaughtExceptionMonitor", logUncaught).off("exit", giveBack);
  };
}

function nameAll(ids: string[]): string {
  const more = ids.length > MAX_NAMED ? ` and ${ids.length - MAX_NAMED} more` : "";
  return ids.slice(0, MAX_NAMED).join(", ") + more;
}

function logUncaught(error: unknown, event: string): void {
  const what = event === "unhandledRejection" ? "an unhandled rejection" : "an uncaught exception";
  const workers = Array.from(running, ({ queueWorkers }) => queueWorkers);
  const ids = workers.flatMap(({ held }) => held.filter(({ stage }) => stage === "running").map(({ id }) => id));
  const job = origin.getStore();
  if (!job && ids.length === 0) return;
  // The running jobs are named too, because one may have used a connection that the application or another job opened.
  const where = job ? ` in the context of ${job}` : "";
  const when = ids.length > 0 ? ` while ${nameAll(ids)} ran` : "";
  const reporter = workers.find(({ held }) => held.length > 0) ?? workers[0];
  reporter?.link.logger.warn(`${what} occurred${where}${when}: ${traceOf(error)}`);
}

/** The settle for the jobs that have an outcome, if there are any. */
function lastSettle({ link, leases }: QueueWorker): Exit["settles"] {
  const settlements = [...leases.held].filter(({ outcome }) => outcome).map((attempt) => attempt.settlement());
  return settlements.length > 0 ? [[link.queue, settleBody(link.robot, settlements)]] : [];
}

function giveBack(code: number): void {
  // Otherwise an open long poll would claim the jobs again.
  for (const { queueWorkers, intake } of running) {
    intake.close();
    queueWorkers.link.close();
  }
  // Any other exit may be a job's doing, so it counts as a death, after which the ledger looks for that job.
  const isShutdown = code === 0 || SIGNAL_CODES.includes(code) || hasReceivedSignal();
  for (const { queueWorkers, standby, siblings } of running) {
    const { held, all, link } = queueWorkers;
    if (isShutdown) for (const attempt of held) attempt.conclude(stopped(new ShutdownError("the process exits")));
    if (held.length > 0) {
      const fate = standby.reportExit(all.flatMap(lastSettle)) ? "has given back" : "could not give back";
      link.logger.warn(`the process exits with code ${code}, and ${fate} ${nameAll(held.map(({ id }) => id))}`);
    }
    // A claim may still be on its way, so the signs stay for the next worker.
    siblings.leave(true);
  }
}
