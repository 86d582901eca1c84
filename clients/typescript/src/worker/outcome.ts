// How a claim ends, in the form that a settle takes.

import { inspect } from "node:util";
import type { Cipher } from "../encryption/cipher.js";
import { type ActaError, AttemptTimeoutError, CancelledError, ShutdownError, UnavailableError } from "../errors.js";
import { BusinessError, SystemError } from "../failures.js";
import { clip, encode, withMember } from "../json.js";
import { hasCause, messageOf, nameOf, traceOf } from "../thrown.js";
import { formatMoment } from "../time.js";
import type { Wire } from "../wire.js";

export interface Outcome {
  readonly name: Wire<"OutcomeName">;
  /** A settlement without its id and fence. It is serialized at once, so that later changes to an output do not count. */
  readonly json: string;
  readonly failure?: Failure;
  readonly interruption?: Interruption;
  /** Whether the worker has ended the call for its timeout. */
  readonly isTimeout?: boolean;
}

export type Reason = Wire<"EndReason">;

/**
 * Why a job is given back. The ledger counts each reason, and records a failure once the job has no free runs left for
 * it.
 */
export interface Interruption {
  reason: Reason;
  message: string;
  code?: string | undefined;
}

interface Failure {
  kind: Wire<"FailureKind">;
  message: string;
  code?: string | undefined;
  details?: unknown;
  retryAfterMs?: number | undefined;
}

const MAX_TEXT_BYTES = 64 * 1024;
const MAX_CODE_BYTES = 200;
const POSTPONE_MS = 30_000;

export function plain(fields: Pick<Wire<"SettlementInput">, "outcome" | "until" | "waits" | "reason">): Outcome {
  return { name: fields.outcome, json: JSON.stringify(fields) };
}

export const RELEASE = plain({ outcome: "release" });
const CANCELLED = plain({ outcome: "cancelled" });
const EMPTY_SUCCESS = plain({ outcome: "succeeded" });
export const TIMED_OUT: Outcome = {
  ...failed({ kind: "system", message: "the attempt did not finish within its timeout", code: "timeout" }),
  isTimeout: true,
};
export const SHUT_DOWN: Interruption = { reason: "shut-down", message: "the worker shut down during the attempt" };

export function givenBack(interruption: Interruption, until?: string): Outcome {
  const name = until ? "snooze" : "release";
  const json = JSON.stringify({ outcome: name, until, reason: interruption.reason, ...clipped(interruption) });
  return { name, json, interruption };
}

/** Gives a job back instead of failing it. Any other outcome stays. */
export function excused(outcome: Outcome, reason: Reason, until?: string): Outcome {
  if (!outcome.failure) return outcome;
  const { message, code } = outcome.failure;
  return { ...givenBack({ reason, message, code }, until), isTimeout: outcome.isTimeout };
}

function clipped({ message, code }: Failure | Interruption) {
  return {
    message: clip(message, MAX_TEXT_BYTES),
    code: code === undefined ? code : clip(messageOf(code), MAX_CODE_BYTES),
  };
}

/** The outcome of a handler that has stopped, or was stopped, for this reason. */
export function stopped(reason: ActaError): Outcome {
  if (reason instanceof AttemptTimeoutError) return TIMED_OUT;
  if (reason instanceof ShutdownError) return givenBack(SHUT_DOWN);
  return reason instanceof CancelledError ? CANCELLED : RELEASE;
}

export function succeeded(output: unknown, cipher: Cipher, id: string): Outcome {
  if (output === undefined) return EMPTY_SUCCESS;
  try {
    const json = cipher.encrypt("the result", encode("the result", output), id);
    return { name: "succeeded", json: `{"outcome":"succeeded","output":${json}}` };
  } catch (error) {
    return unsavable(messageOf(error));
  }
}

/** The work is done but cannot be recorded. A retry would only repeat its effects, so this is a business failure. */
function unsavable(message: string): Outcome {
  return failed({ kind: "business", message, code: "invalid-outcome" });
}

/** A short snooze, for a job that this worker cannot continue with this server. */
export function postponed(nowMs: number): Outcome {
  return plain({ outcome: "snooze", until: formatMoment(POSTPONE_MS, nowMs) });
}

/** What to send instead of an outcome that the server has refused. */
export function replacement(refused: Outcome, why: string, nowMs: number): Outcome {
  // A server that was rolled back knows neither reasons nor a list of waits. That must not fail a healthy job.
  const { reason, until, waits } = JSON.parse(refused.json) as Wire<"SettlementInput">;
  if (waits || reason === "missing-key") return { ...refused, ...postponed(nowMs) };
  if (reason) return { ...refused, ...(until ? plain({ outcome: "snooze", until }) : RELEASE) };
  const kind = refused.name === "succeeded" ? "business" : (refused.failure?.kind ?? "system");
  return failed({ kind, message: `the server refused the outcome: ${why}`, code: "invalid-outcome" });
}

export function failed(failure: Failure): Outcome {
  const { kind, details, retryAfterMs } = failure;
  const fields: Omit<Wire<"SettlementInput">, "id" | "fence"> = {
    outcome: "failed",
    kind,
    ...clipped(failure),
    retryAfter: retryAfterMs === undefined ? undefined : `${retryAfterMs}ms`,
  };
  const json = details === undefined ? JSON.stringify(fields) : withMember(fields, "details", encodeDetails(details));
  return { name: "failed", json, failure };
}

function encodeDetails(details: unknown): string {
  try {
    return encode("details", details);
  } catch {
    return JSON.stringify(clip(inspect(details, { customInspect: false }), MAX_TEXT_BYTES));
  }
}

export function fromError(error: unknown): Outcome {
  const outcome = failureOf(error);
  return outcome.failure?.kind === "system" && hasCause(error, (cause) => cause instanceof UnavailableError)
    ? excused(outcome, "outage")
    : outcome;
}

function failureOf(error: unknown): Outcome {
  try {
    if (error instanceof BusinessError) {
      return failed({
        kind: "business",
        message: error.message || error.name,
        code: error.code,
        details: error.details,
      });
    }
    const name = nameOf(error);
    const traceback = { traceback: clip(traceOf(error), MAX_TEXT_BYTES) };
    if (error instanceof SystemError) {
      const { message, code = name, details = traceback, retryAfterMs } = error;
      return failed({ kind: "system", message: message || name, code, details, retryAfterMs });
    }
    return failed({ kind: "system", message: `${name}: ${messageOf(error)}`, code: name, details: traceback });
  } catch {
    // Anything can be thrown, including an object whose getters throw.
    return failed({ kind: "system", message: messageOf(error), code: "Error" });
  }
}
