// A job's file, and the ledger's rules for it.

import { ValidationError } from "../model/errors.js";
import type { Wire } from "../model/wire.js";

/** A file that is stored with a job: an input, or a result of one of its claims. */
export interface Attachment {
  readonly id: string;
  readonly name: string;
  /** In bytes. */
  readonly size: number;
  /** In hexadecimal. */
  readonly sha256: string;
  /** The claim that added it as a result, or `undefined` for an input. */
  readonly fence: number | undefined;
  readonly createdAt: Date;
}

export const MAX_FILE_BYTES = 100 * 1024 * 1024;
/** Of a job's inputs, and of the results of one claim. */
export const MAX_FILES = 100;

const MAX_NAME_BYTES = 255;
// The directional controls can disguise an extension.
const FORBIDDEN = /[\p{Cc}/\\:*?"<>|\u202a-\u202e\u2066-\u2069]/u;
const DEVICE = /^(?:CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(?:COM|LPT)[\d¹²³])\p{White_Space}*(?:\.|$)/iu;

export function toAttachment({ id, name, size, sha256, fence, createdAt }: Wire<"Attachment">): Attachment {
  return { id, name, size, sha256, fence: fence ?? undefined, createdAt: new Date(createdAt) };
}

/** Why a file may not have this name, if it may not. A valid name is never a path, on any system. */
export function faultOfName(name: unknown): string | undefined {
  if (typeof name !== "string" || !name || !name.isWellFormed() || Buffer.byteLength(name) > MAX_NAME_BYTES) {
    return `must be a string of 1 to ${MAX_NAME_BYTES} bytes`;
  }
  if (FORBIDDEN.test(name)) return 'may have neither control characters nor any of / \\ : * ? " < > |';
  if (/[. ]$/.test(name)) return "may not end with a dot or a space";
  return DEVICE.test(name) ? "is reserved on Windows" : undefined;
}

/** Names that differ only in letter case are the same. */
export function fold({ name }: { name: string }): string {
  return name.toLowerCase();
}

export function refuseCollisions(what: string, files: readonly { name: string }[]): void {
  const seen = new Set<string>();
  for (const file of files) {
    if (seen.has(fold(file))) {
      throw new ValidationError(`${what} has two files named ${JSON.stringify(file.name)}, ignoring letter case`);
    }
    seen.add(fold(file));
  }
}
