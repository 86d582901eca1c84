// How a claim ends, in the form that a settle takes. The ledger decides from its facts whether the job is to blame.

import { inspect } from "node:util";
import type { Cipher } from "../encryption/cipher.js";
import {
  type ActaError,
  AttemptTimeoutError,
  CancelledError,
  LeaseLostError,
  ShutdownError,
  UnavailableError,
} from "../model/errors.js";
import { BusinessError, SystemError } from "../model/failures.js";
import { clip, encode, withMember } from "../model/json.js";
import { hasCause, messageOf, nameOf, orElse, peek, traceOf } from "../model/thrown.js";
import { formatMoment } from "../model/time.js";
import type { Wire } from "../model/wire.js";
import { isTermination } from "./signals.js";

export interface Outcome {
  readonly name: Wire<"OutcomeName">;
  /**
   * A settlement without its id, fence and facts. It is serialized at once, so that later changes to an output do not
   * count.
   */
  readonly json: string;
  readonly failure?: Failure;
  readonly reason?: Wire<"SettlementInput">["reason"];
  /** Why the job is left for a worker that has its key. */
  readonly missingKey?: string;
  /** What is known of how the handler has failed or stopped. Its attempt completes them when it concludes. */
  readonly facts?: Facts | undefined;
}

export type Reason = Wire<"EndReason">;
export type Facts = Wire<"RunFacts">;

interface Failure {
  kind: Wire<"FailureKind">;
  message: string;
  code?: string | undefined;
  details?: unknown;
  retryAfterMs?: number | undefined;
}

const MAX_TEXT_BYTES = 64 * 1024;
const MAX_SHORT_TEXT_BYTES = 1024;
const MAX_CODE_BYTES = 200;
const POSTPONE_MS = 30_000;

export function plain(fields: Pick<Wire<"SettlementInput">, "outcome" | "until" | "waits" | "reason">): Outcome {
  return { name: fields.outcome, json: JSON.stringify(fields), reason: fields.reason };
}

export const RELEASE = plain({ outcome: "release" });
const CANCELLED = plain({ outcome: "cancelled" });
const EMPTY_SUCCESS = plain({ outcome: "succeeded" });
const STOPPED = plain({ outcome: "stopped" });
export const HELD_BACK = withFacts(STOPPED, { stop: "held-back" });
/** Its failure is only for logs and spans. The ledger writes its own. */
export const TIMED_OUT: Outcome = {
  ...withFacts(STOPPED, { stop: "timeout" }),
  failure: { kind: "system", message: "the attempt did not finish within its timeout", code: "timeout" },
};

export function withFacts(outcome: Outcome, facts: Facts): Outcome {
  return { ...outcome, facts: { ...outcome.facts, ...facts } };
}

/** Whether the breaker may count it, as it does a timeout, or its handler has held a limit. */
export function mayStopClaims(outcome: Outcome | undefined): boolean {
  return outcome?.failure?.kind === "system" || outcome?.reason === "held";
}

/** As JSON. */
export function settlementOf({ id, fence }: { id: string; fence: number }, { json, facts }: Outcome): string {
  const report = facts ? `"facts":${JSON.stringify(facts)},` : "";
  return `{"id":${JSON.stringify(id)},"fence":${fence},${report}${json.slice(1)}`;
}

/** The body of a request that sends these settlements, and may claim further jobs. */
export function settleBody(robot: string, settlements: string[], claim?: object): string {
  return withMember({ robot, claim }, "settlements", `[${settlements.join()}]`);
}

export function withoutKey(why: string): Outcome {
  const json = JSON.stringify({ outcome: "release", reason: "missing-key", message: clip(why, MAX_TEXT_BYTES) });
  return { name: "release", json, missingKey: why };
}

export function causeOf(reason: ActaError | undefined): Wire<"StopCause"> | undefined {
  if (reason instanceof AttemptTimeoutError) return "timeout";
  if (reason instanceof ShutdownError) return "shutdown";
  if (reason instanceof CancelledError) return "cancel";
  return reason instanceof LeaseLostError ? "lost" : undefined;
}

/** The outcome of a handler that has stopped, or was given up, for this reason. */
export function stopped(reason: ActaError | undefined): Outcome {
  const stop = causeOf(reason);
  if (stop === "timeout") return TIMED_OUT;
  return stop ? withFacts(STOPPED, { stop }) : RELEASE;
}

/** Cuts a failure's message, and leaves out its details. Any other outcome stays. */
export function shortened(outcome: Outcome): Outcome {
  const { name, failure, facts } = outcome;
  if (name !== "failed" || !failure) return outcome;
  return { ...failed({ ...failure, message: clip(failure.message, MAX_SHORT_TEXT_BYTES), details: undefined }), facts };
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
function postponed(nowMs: number): Outcome {
  return plain({ outcome: "snooze", until: formatMoment(POSTPONE_MS, nowMs) });
}

/** What to send instead of an outcome that the server has refused. */
export function replacement(refused: Outcome, why: string, nowMs: number): Outcome {
  // A server that was rolled back knows neither facts nor reasons nor a list of waits. That must not fail a healthy job.
  if (refused.facts) return replacementOfFacts(refused, refused.facts);
  const { reason, until, waits } = JSON.parse(refused.json) as Wire<"SettlementInput">;
  if (waits || refused.missingKey) return { ...refused, ...postponed(nowMs) };
  if (reason) return until ? plain({ outcome: "snooze", until }) : RELEASE;
  const kind = refused.name === "succeeded" ? "business" : (refused.failure?.kind ?? "system");
  return failed({ kind, message: `the server refused the outcome: ${why}`, code: "invalid-outcome" });
}

function replacementOfFacts(refused: Outcome, { stop, batch }: Facts): Outcome {
  if (refused.name === "stopped") return stop === "cancel" ? CANCELLED : RELEASE;
  if (refused.failure?.kind === "business" && !batch) return { ...refused, facts: undefined };
  // If only its size or its details were refused, a release would make the job fail in the same way for ever.
  const short = shortened(refused);
  return short.json === refused.json ? RELEASE : short;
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
  const outcome = peek(() => failureOf(error));
  if (outcome.failure?.kind !== "system") return outcome;
  if (hasCause(error, (cause) => cause instanceof UnavailableError)) return withFacts(outcome, { origin: "ledger" });
  return peek(() => orElse(() => isTermination(error), false)) ? withFacts(outcome, { origin: "signal" }) : outcome;
}

function failureOf(error: unknown): Outcome {
  try {
    if (error instanceof BusinessError) {
      const { message, code, details } = error;
      return failed({ kind: "business", message: message || error.name, code, details });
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
