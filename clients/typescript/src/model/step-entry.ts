// A job's journal as an application reads it.

import { type Cipher, isEnvelope } from "../encryption/cipher.js";
import { dateOf, type Failure } from "./job.js";
import type { Wire } from "./wire.js";

/** One call of a job's handler: a step, a spawn, a wait or a patch. */
export interface StepEntry {
  /** The name by which a fork or a restart chooses it. The second call of `pay` is `pay#2`. */
  name: string;
  kind: Wire<"EntryKind">;
  /**
   * A step's result, a spawn's ids, a sleep's deadline, a signal's payload, an inbox's payloads, the number of awaited
   * children, or a patch's answer. It is `undefined` while the call is open, and if it has failed or timed out. One that
   * the client cannot decrypt stays in its envelope.
   */
  value: unknown;
  /** Its failed tries, oldest first. */
  failures: StepFailure[];
  /** When a step's last try began, or a wait. */
  startedAt: Date | undefined;
  endedAt: Date | undefined;
}

/**
 * A failed try of a step. One that was retried has only a `message`. If the client cannot decrypt it, `details` is its
 * envelope.
 */
export interface StepFailure extends Omit<Failure, "kind" | "step"> {
  kind: Failure["kind"] | undefined;
}

/** @internal */
export function toStepEntry(raw: Wire<"JournalEntry">, cipher: Cipher): StepEntry {
  const { name, kind, value } = raw;
  const decrypt = (stored: unknown) => cipher.tryDecrypt(stored);
  return {
    name,
    kind,
    value: kind === "inbox" && Array.isArray(value) ? value.map(decrypt) : decrypt(value),
    failures: raw.failures.map(decrypt).map(toStepFailure),
    startedAt: dateOf(raw.startedAt),
    endedAt: dateOf(raw.endedAt),
  };
}

function toStepFailure(saved: unknown): StepFailure {
  const readable = isEnvelope(saved) ? { message: "the failure is encrypted", details: saved } : saved;
  const { kind, message, code, details } = readable as Partial<Wire<"Exception">>;
  return { kind, message: message ?? "", code: code ?? undefined, details };
}
