// The inside of a child process, which runs one handler at a time for an isolated worker.

import { AsyncLocalStorage } from "node:async_hooks";
import { LeaseLostError, messageOf } from "../../errors.js";
import { performance } from "../../timers.js";
import { flushSpans } from "../../tracing.js";
import { Attempt } from "../attempt.js";
import { freshScopes } from "../in-process.js";
import { Leases } from "../leases.js";
import { Link } from "../link.js";
import { RELEASE, traceOf } from "../outcome.js";
import { Run } from "../run.js";
import { ignoreSignals } from "../signals.js";
import { Worker } from "../worker.js";
import { dieWithParent } from "./group.js";
import { type Load, LOADING_VARIABLE, type Order, type Report, type Start, STOP_REASONS } from "./messages.js";

let start: ((order: Start) => void) | undefined;
let current: Attempt | undefined;
let isDamaged = false;
// The job whose code is running, even if it has ended.
const origin = new AsyncLocalStorage<string>();
const nameOf = ({ id, fence }: Attempt) => `${id} (fence ${fence})`;

/** The wrapper tells it from the application's own messages, such as `ready` for a process manager. */
const report = (acta: Report, onSent?: (error: Error | null) => void) =>
  process.send?.({ acta }, undefined, undefined, onSent);

async function findWorker({ module, queue, handlers }: Load): Promise<Worker> {
  const exported = (await import(module)) as Record<string, unknown>;
  // The exports of a CommonJS module are its default export.
  const values = [...Object.values(exported), ...Object.values(Object(exported.default) as Record<string, unknown>)];
  const workers = values.filter((value) => value instanceof Worker).filter((worker) => worker.queue === queue);
  const found = workers.find((worker) => worker.parts().handlers === handlers);
  if (found) return found;
  throw new Error(
    workers.length > 0
      ? `its worker of ${queue} must have these handlers once it is imported: ${handlers}`
      : `it must export the worker of ${queue}`,
  );
}

async function load(order: Load): Promise<void> {
  const { http, routes, lease } = (await findWorker(order)).parts();
  // The processes that a handler starts may run workers of their own.
  Reflect.deleteProperty(process.env, LOADING_VARIABLE);
  const link = new Link(http, order.queue, order.robot, true);
  const session = { link, leases: new Leases(link, lease) };
  const inFreshScope = freshScopes();
  const done = ({ outcome = RELEASE, isTerminated }: Attempt) => {
    current = undefined;
    // A failure's details need not be cloneable, and are in the JSON already.
    const failure = outcome.failure && { ...outcome.failure, details: undefined };
    const memory = order.reportsMemory ? process.memoryUsage.rss() : 0;
    report({ kind: "ended", outcome: { ...outcome, failure }, isTerminated, memory, isDamaged });
  };
  start = ({ raw, nowMs }) => {
    const attempt = (current = new Attempt(raw, performance.now(), (claimedAtMs) => nowMs - claimedAtMs));
    // The parent releases a job whose child dies without this, so it must have left before the handler runs.
    report({ kind: "acknowledged" }, (error) => {
      if (error) return;
      inFreshScope(() => void origin.run(nameOf(attempt), () => new Run(attempt, session, done).execute(routes)));
    });
  };
  report({ kind: "ready" });
}

function stop(name: string, message: string): void {
  const Reason = STOP_REASONS[name];
  if (current && Reason === LeaseLostError) current.lost = true;
  if (Reason) current?.stop(new Reason(message));
}

/** A promise that one job has forgotten to await must not fail the next. */
function onUncaught(error: unknown): void {
  if (process.listenerCount("uncaughtException") > 1) return;
  const job = origin.getStore();
  console.error(`acta: an uncaught error${job ? ` of ${job}` : ""}: ${traceOf(error)}`);
  if (!job || (current && job === nameOf(current))) process.exit(1);
  isDamaged = true;
}

dieWithParent();
ignoreSignals();
process.on("uncaughtException", onUncaught);
process.on("message", (order: Order) => {
  if (order.kind === "start") start?.(order);
  else if (order.kind === "stop") stop(order.name, order.message);
  else if (order.kind === "exit") void flushSpans().finally(() => process.exit(0));
  else {
    load(order).catch((error: unknown) => {
      console.error(traceOf(error));
      report({ kind: "refused", why: messageOf(error) });
    });
  }
});
