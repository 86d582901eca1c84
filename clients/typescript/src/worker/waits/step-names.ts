// The names of steps and waits.

import { createHash } from "node:crypto";
import { ValidationError } from "../../errors.js";
import { checkLabel } from "../../names.js";

/** The ledger's log of signals and timeouts. */
export const ENTRY_PREFIX = "wait:";
export const SPAWN_PREFIX = "acta.spawn:";
/** Python saves a step under this prefix if its function is not async but returns an awaitable. */
export const AWAITED_PREFIX = "acta.await:";

/** Marks a wait that was still pending when one of another kind ended in the process. */
export const LOST_PREFIX = "acta.wait:lost:";
const RESERVED = ["sleep:", ENTRY_PREFIX, "acta.wait:", "acta.patch:", SPAWN_PREFIX, "acta.children:", AWAITED_PREFIX];
const MAX_NAME_BYTES = 200;
const MAX_SHORT_BYTES = 64;

export function checkStepName(name: string): string {
  checkLabel("a step's name", name, MAX_NAME_BYTES);
  if (!RESERVED.some((prefix) => name.startsWith(prefix))) return name;
  throw new ValidationError(
    `invalid step name ${JSON.stringify(name)}: the prefixes ${RESERVED.join(", ")} are reserved`,
  );
}

/** Checks the name of a wait or a patch, and returns it as the server has it in the keys of its known answers. */
export function labelOf(what: string, name: string): string {
  return short(checkLabel(what, name, MAX_NAME_BYTES));
}

export function short(text: string): string {
  if (Buffer.byteLength(text) <= MAX_SHORT_BYTES) return text;
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}
