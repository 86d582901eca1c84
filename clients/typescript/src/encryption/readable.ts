// The copies of a payload's fields that an envelope leaves readable.

import { ValidationError } from "../model/errors.js";
import { isRecord } from "../model/json.js";

/** The member that makes an object an envelope. All its others are readable copies. */
export const MEMBER = "acta.encrypted";

/** The names in a JSON pointer. */
export type Path = readonly string[];

export function parsePointers(pointers: unknown): Path[] {
  if (!Array.isArray(pointers)) throw new ValidationError('readable must be an array, such as ["/tenant"]');
  return pointers.map((pointer: unknown, index) => {
    const path = typeof pointer === "string" && pointer.startsWith("/") ? pointer.slice(1).split("/") : undefined;
    if (!path || path[0] === MEMBER) {
      throw new ValidationError(`readable[${index}] must be a JSON pointer such as "/tenant", outside "/${MEMBER}"`);
    }
    return path.map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
  });
}

/** The parts of a value at these paths, in their places, or `undefined` if it has none. */
export function pick(value: unknown, paths: readonly Path[]): unknown {
  if (paths.some((path) => path.length === 0)) return value;
  const members = paths.flatMap(([name = ""]) => {
    const below = paths.filter(([first]) => first === name).map((path) => path.slice(1));
    const part = pick(memberOf(value, name), below);
    return part === undefined ? [] : [[name, part] as const];
  });
  return members.length > 0 ? Object.fromEntries(members) : undefined;
}

/** Whether each readable copy in an envelope is a part of its decrypted value. */
export function hasTrueCopies(envelope: object, value: unknown): boolean {
  return Object.entries(envelope).every(([name, copy]) => name === MEMBER || contains(memberOf(value, name), copy));
}

function contains(value: unknown, copy: unknown, exactly = false): boolean {
  if (isRecord(value) && isRecord(copy)) {
    if (exactly && Object.keys(value).length !== Object.keys(copy).length) return false;
    return Object.entries(copy).every(([name, member]) => contains(memberOf(value, name), member, exactly));
  }
  if (Array.isArray(value) && Array.isArray(copy))
    return value.length === copy.length && copy.every((member, index) => contains(value[index], member, true));
  // A large number is a bigint only if it is written without an exponent.
  if (typeof value === "bigint" && typeof copy === "number") return Number(value) === copy;
  if (typeof value === "number" && typeof copy === "bigint") return value === Number(copy);
  return value === copy;
}

function memberOf(value: unknown, name: string): unknown {
  return isRecord(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}
