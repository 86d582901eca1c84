// JSON that loses nothing silently. Ordinary values take the native parser and serializer.

import { ActaError, ValidationError } from "./errors.js";
import { messageOf } from "./thrown.js";

/**
 * A value as it is read back after it was saved as JSON. A `Date` is then a string, a small `bigint` is a number, and an
 * instance has lost its methods.
 */
export type Stored<T> = unknown extends T ? T : T extends undefined | void ? null : Member<T>;

// A branded primitive also extends `object`, so primitives come first.
type Member<T> = unknown extends T
  ? T
  : T extends Json
    ? T
    : T extends bigint
      ? bigint | number
      : T extends { toJSON(key: string): infer Written }
        ? Member<Written>
        : T extends readonly unknown[]
          ? Elements<T>
          : T extends object
            ? { [Key in keyof T as DataKey<Key, T[Key]>]: Member<T[Key]> }
            : T;

type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

// Only a tuple is mapped, because the compiler would expand a mapped array of a recursive type without end.
type Elements<T extends readonly unknown[]> = T[number][] extends T
  ? T extends unknown[]
    ? Stored<T[number]>[]
    : readonly Stored<T[number]>[]
  : { [Index in keyof T]: Stored<T[Index]> };

type DataKey<Key, Value> = Value extends (...parameters: never[]) => unknown ? never : Key;

const MAX_BYTES = 1024 * 1024;
const MAX_DEPTH = 128;
// The shortest unsafe integer has 16 digits.
const LONG_DIGITS = new RegExp("\\d".repeat(16));
const MAY_HAVE_LARGE_INTEGER = /(?:^|[\s:,[])-?\d{16}/;
const LARGE_INTEGER = /^-?\d{16,}$/;

/** Serializes a payload, output, step or signal within the ledger's limits. `undefined` becomes `null`. */
export function encode(what: string, value: unknown): string {
  return checkSize(what, encodeAnySize(what, value), "as JSON");
}

export function encodeAnySize(what: string, value: unknown): string {
  if (value === undefined) return "null";
  try {
    return isOrdinary(value, 0) ? JSON.stringify(value) : (write(value, what, "", []) ?? "null");
  } catch (error) {
    // A getter or a `toJSON` may throw.
    throw error instanceof ActaError
      ? error
      : new ValidationError(`${what} cannot be saved as JSON: ${messageOf(error)}`);
  }
}

export function checkSize(what: string, text: string, form: string): string {
  if (text.length * 3 > MAX_BYTES && Buffer.byteLength(text) > MAX_BYTES) {
    throw new ValidationError(
      `${what} has ${Buffer.byteLength(text)} bytes ${form}, more than the ${MAX_BYTES} allowed`,
    );
  }
  return text;
}

/** Whether `JSON.stringify` writes the value faithfully. */
function isOrdinary(value: unknown, depth: number): boolean {
  if (typeof value === "string" || typeof value === "boolean" || value === null || value === undefined) return true;
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  if (typeof value !== "object" || depth >= MAX_DEPTH || "toJSON" in value) return false;
  if (Array.isArray(value)) return value.every((member) => isOrdinary(member, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) if (!isOrdinary((value as Record<string, unknown>)[key], depth + 1)) return false;
  return true;
}

function write(given: unknown, path: string, key: string, ancestors: object[]): string | undefined {
  const refuse = (why: string) => new ValidationError(`${path} cannot be saved as JSON: it is ${why}`);
  let value = given;
  if (typeof given === "object" && given !== null && "toJSON" in given && typeof given.toJSON === "function") {
    value = (given as { toJSON(key: string): unknown }).toJSON(key);
    if (value === null && tagOf(given) === "Date") throw refuse("an invalid Date");
  }
  if (typeof value === "bigint") return value.toString();
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw refuse(String(value));
    // Plain digits would be read back as a bigint, and not always as the same integer.
    if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  }
  if (typeof value === "function" || typeof value === "symbol") throw refuse(`a ${typeof value}`);
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (ancestors.includes(value)) throw refuse("circular");
  if (ancestors.length >= MAX_DEPTH) throw refuse(`nested more than ${MAX_DEPTH} deep`);

  const inside = [...ancestors, value];
  if (Array.isArray(value)) {
    return `[${Array.from(value, (member, index) => write(member, `${path}[${index}]`, String(index), inside) ?? "null").join()}]`;
  }
  const entries = Object.entries(value);
  if (tagOf(value) !== "Object") throw refuse(`of the type ${tagOf(value)}`);
  if (entries.length === 0 && isInstance(value)) throw refuse("an instance without public fields or toJSON");
  const members = [];
  for (const [name, member] of entries) {
    const text = write(member, `${path}.${name}`, name, inside);
    if (text !== undefined) members.push(`${JSON.stringify(name)}:${text}`);
  }
  return `{${members.join()}}`;
}

function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** This does not compare with `Object.prototype`, because test runners have several. */
export function isInstance(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

/** Parses JSON. An integer outside the safe range becomes a bigint. */
export function decode(text: string): unknown {
  // Without a quantifier, a search skips ahead, and is eight times as fast.
  if (!LONG_DIGITS.test(text) || !MAY_HAVE_LARGE_INTEGER.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_key, value: unknown, { source = "" }: { source?: string } = {}) =>
    LARGE_INTEGER.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value,
  );
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Serializes `fields`, with one more member that is JSON already. */
export function withMember(fields: object, name: string, json: string): string {
  const text = JSON.stringify(fields);
  return `${text.slice(0, -1)}${text.length > 2 ? "," : ""}"${name}":${json}}`;
}

/** Text that the server accepts: without lone surrogates, and cut to `mostBytes` between two characters. */
export function clip(text: string, mostBytes: number): string {
  const whole = text.toWellFormed();
  if (whole.length * 3 <= mostBytes) return whole;
  return whole.slice(0, new TextEncoder().encodeInto(whole, new Uint8Array(mostBytes)).read);
}
