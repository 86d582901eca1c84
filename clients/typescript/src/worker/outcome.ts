// How a claim ends, in the form that a settle takes.

import { inspect } from "node:util";
import type { Cipher } from "../encryption/cipher.js";
import { type ActaError, AttemptTimeoutError, BusinessError, CancelledError, SystemError } from "../errors.js";
import { clip, encode, withMember } from "../json.js";
import { messageOf, nameOf, traceOf } from "../thrown.js";
import type { Wire } from "../wire.js";

export interface Outcome {
  readonly name: Wire<"OutcomeName">;
  /** A settlement without its id and fence. It is serialized at once, so that later changes to an output do not count. */
  readonly json: string;
  readonly failure?: Failure;
  /** Says which key the worker lacks, if that is why it gives the job back. */
  readonly missingKey?: string;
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

export function plain(fields: Pick<Wire<"SettlementInput">, "outcome" | "until" | "signal">): Outcome {
  return { name: fields.outcome, json: JSON.stringify(fields) };
}

export const RELEASE = plain({ outcome: "release" });
const CANCELLED = plain({ outcome: "cancelled" });
const EMPTY_SUCCESS = plain({ outcome: "succeeded" });
/** The ledger writes the same failure, so whichever comes second is a repeat. */
export const TIMED_OUT = failed({
  kind: "system",
  message: "the attempt did not finish within its timeout",
  code: "timeout",
});

/** The outcome of a handler that has stopped, or was stopped, for this reason. */
export function stopped(reason: ActaError): Outcome {
  if (reason instanceof AttemptTimeoutError) return TIMED_OUT;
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

/** What to send instead of an outcome that the server has refused. */
export function replacement(refused: Outcome, why: string): Outcome {
  const kind = refused.name === "succeeded" ? "business" : (refused.failure?.kind ?? "system");
  return failed({ kind, message: `the server refused the outcome: ${why}`, code: "invalid-outcome" });
}

export function failed(failure: Failure): Outcome {
  const { kind, message, code, details, retryAfterMs } = failure;
  const fields: Omit<Wire<"SettlementInput">, "id" | "fence"> = {
    outcome: "failed",
    kind,
    message: clip(message, MAX_TEXT_BYTES),
    code: code === undefined ? code : clip(messageOf(code), MAX_CODE_BYTES),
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
