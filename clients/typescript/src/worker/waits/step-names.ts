// The names of steps and waits.

import { hash } from "node:crypto";
import { ValidationError } from "../../model/errors.js";
import { checkLabel } from "../../model/names.js";

/** The ledger's log of signals and timeouts. */
export const ENTRY_PREFIX = "wait:";
export const SPAWN_PREFIX = "acta.spawn:";
/** Python saves a step under this prefix if its function is not async but returns an awaitable. */
export const AWAITED_PREFIX = "acta.await:";

/** Marks a wait that was not over when a step, or a wait of another kind, returned. */
export const LOST_PREFIX = "acta.wait:lost:";
/** For such a wait, the id of the last call that returned before it did. */
export const AFTER_PREFIX = "acta.wait:after:";
/** A step's failure is saved under this prefix and the id of its call. */
export const FAILED_PREFIX = "acta.wait:failed:";
/** For a call or wait, the calls that were open when something outside Acta made it begin. */
export const LATE_PREFIX = "acta.wait:late:";
/** Notes at how many children the handler has looked. */
export const SEEN_PREFIX = "acta.wait:seen:";
/** Marks the outcome of a call that has taken the id of one whose transaction was rolled back. */
export const UNDONE_PREFIX = "acta.wait:undone:";
const AGAIN_PREFIX = "acta.again:";
const RESERVED = [
  "sleep:",
  ENTRY_PREFIX,
  "acta.wait:",
  "acta.patch:",
  SPAWN_PREFIX,
  "acta.children:",
  AWAITED_PREFIX,
  AGAIN_PREFIX,
];
const MAX_NAME_BYTES = 200;
const MAX_SHORT_BYTES = 64;

export function checkStepName(name: string): string {
  checkLabel("a step's name", name, MAX_NAME_BYTES);
  if (!RESERVED.some((prefix) => name.startsWith(prefix))) return name;
  throw new ValidationError(
    `invalid step name ${JSON.stringify(name)}: the prefixes ${RESERVED.join(", ")} are reserved`,
  );
}

/** The name under which a call of a step or a spawn is saved. Calls are numbered from 1. */
export function idOf(name: string, number: number): string {
  if (number === 1) return name;
  const prefix = name.startsWith(SPAWN_PREFIX) ? SPAWN_PREFIX : "";
  return `${prefix}${AGAIN_PREFIX}${number}:${name.slice(prefix.length)}`;
}

/** The handler's name for a step or a spawn, in quotes. It takes an id too. */
export function describeStep(name: string): string {
  return JSON.stringify(name.replace(/^(acta\.wait:failed:)?(acta\.spawn:)?(acta\.again:\d+:)?/, ""));
}

/** Checks the name of a wait or a patch, and returns it as the server has it in the keys of its known answers. */
export function labelOf(what: string, name: string): string {
  return short(checkLabel(what, name, MAX_NAME_BYTES));
}

export function short(text: string): string {
  return Buffer.byteLength(text) <= MAX_SHORT_BYTES ? text : hash("sha256", text).slice(0, 32);
}
