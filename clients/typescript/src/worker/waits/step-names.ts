// The names of saved steps. The Rust library and the Python client use the same, so any of them can resume a job.

import { createHash } from "node:crypto";
import { ValidationError } from "../../errors.js";
import { checkLabel } from "../../names.js";

/** The deadline of an unnamed sleep. */
export const SLEEP_PREFIX = "sleep:";
/** The ledger's log of signals and timeouts. */
export const ENTRY_PREFIX = "wait:";
/** What the client and the ledger note about waits. */
export const WAIT_PREFIX = "acta.wait:";
/** Names a step that was saved inside another. */
export const INNER_PREFIX = `${WAIT_PREFIX}inner:`;
export const OUTER_PREFIX = `${WAIT_PREFIX}outer:`;
export const PATCH_PREFIX = "acta.patch:";
export const SPAWN_PREFIX = "acta.spawn:";
/** How many children an unnamed wait covers. */
export const CHILDREN_PREFIX = "acta.children:";
/** Python saves a step under this prefix if its function is not async but returns an awaitable. */
export const AWAITED_PREFIX = "acta.await:";

const RESERVED = [SLEEP_PREFIX, ENTRY_PREFIX, WAIT_PREFIX, PATCH_PREFIX, SPAWN_PREFIX, CHILDREN_PREFIX, AWAITED_PREFIX];
const MAX_NAME_BYTES = 200;
const MAX_SHORT_BYTES = 64;

export function checkStepName(name: string): string {
  checkLabel("a step's name", name, MAX_NAME_BYTES);
  if (!RESERVED.some((prefix) => name.startsWith(prefix))) return name;
  throw new ValidationError(
    `invalid step name ${JSON.stringify(name)}: the prefixes ${RESERVED.join(", ")} are reserved`,
  );
}

/** Checks the name of a wait or a patch, and returns it as a part of a step's name. */
export function labelOf(what: string, name: string): string {
  return short(checkLabel(what, name, MAX_NAME_BYTES));
}

export function short(text: string): string {
  if (Buffer.byteLength(text) <= MAX_SHORT_BYTES) return text;
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}
