// Logs how a job has ended. Only the answer to its settle tells whether it has failed, and whether that is final.

import { revive, traceOf } from "../model/thrown.js";
import { performance } from "../runtime/timers.js";
import type { Attempt } from "./attempt.js";
import type { Link } from "./link.js";

const LEFT_WARNING_INTERVAL_MS = 60_000;

export function logOutcome(link: Link, attempt: Attempt): void {
  const { state, reason } = attempt.receipt ?? {};
  if (state === "failed") logFinalFailure(link, attempt);
  else if (attempt.outcome?.missingKey) logLeft(link, attempt.id, attempt.outcome.missingKey);
  else if (reason === "not-started") logLeft(link, attempt.id, attempt.outcome?.failure?.message ?? reason);
  else if (reason === "batch-failed") logSplit(link, attempt);
  else if (!reason) logFailure(link, attempt);
}

function logFinalFailure({ logger }: Link, { id, outcome, error, receipt, stopReason }: Attempt): void {
  // A job that has no free runs left fails, although its handler has only stopped.
  const message = outcome?.failure?.message ?? (receipt?.reason && (stopReason?.message ?? receipt.reason));
  if (message === undefined) return;
  const code = outcome?.failure?.code ?? receipt?.reason ?? "Error";
  const cause = error ?? revive({ name: code, message, stack: `${code}: ${message}` });
  logger.error?.(`${id} failed: ${message} (it will not be retried)`, cause);
}

function logFailure({ logger }: Link, { id, outcome, error }: Attempt): void {
  if (!outcome?.failure) return;
  const { kind, message, code } = outcome.failure;
  const hasTrace = kind === "system" && code !== "timeout" && error !== undefined;
  logger.warn(`${id} failed: ${hasTrace ? traceOf(error) : message}`);
}

function logSplit({ logger }: Link, { batch, outcome, error }: Attempt): void {
  if (!batch || batch.isLogged) return;
  batch.isLogged = true;
  const why = error === undefined ? outcome?.failure?.message : traceOf(error);
  logger.warn(`the batch of ${batch.label} failed, so its jobs will run in smaller ones: ${why}`);
}

function logLeft({ worker, logger }: Link, id: string, why: string): void {
  if (performance.now() - (worker.leftWarningAtMs ?? -Infinity) < LEFT_WARNING_INTERVAL_MS) return;
  worker.leftWarningAtMs = performance.now();
  logger.warn(`${id} is left for another worker: ${why}`);
}
