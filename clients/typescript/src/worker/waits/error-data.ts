// The data of an error as JSON that gives back exactly the same data. What cannot be given back is left out whole.

import { types } from "node:util";
import { isInstance, isRecord } from "../../model/json.js";

/** `Described` is how an error is saved. */
export type Data<Described> =
  | string
  | number
  | boolean
  | null
  | Data<Described>[]
  | { type: "undefined" | "bigint" | "number" | "date"; text: string }
  | { members: [string, Data<Described>][] }
  | { error: Described };

const MAX_DEPTH = 16;
// JSON takes up to six bytes for a character, and encryption a third more. A step may have 1 MiB.
const MAX_SIZE = 80_000;
const SIZE_OF_VALUE = 8;

class Unsavable extends Error {}

export class Packer<Described> {
  readonly #ancestors: unknown[] = [];
  #size = 0;

  constructor(private readonly describe: (error: object) => Described) {}

  /** Any object that is thrown counts as an error. */
  packThrown(value: unknown): Data<Described> | undefined {
    return this.#tryPack(() => this.#pack(value, isRecord(value) && !types.isDate(value)));
  }

  packProperty(error: object, key: string | symbol): Data<Described> | undefined {
    return this.#tryPack(() => this.#pack(Reflect.get(error, key)));
  }

  packText(error: object): string | undefined {
    // eslint-disable-next-line @typescript-eslint/no-base-to-string -- The error has its own `toString`.
    return this.#tryPack(() => this.#pack(String(error)) as string);
  }

  /** A getter may throw too. */
  #tryPack<T>(pack: () => T): T | undefined {
    const size = this.#size;
    try {
      return pack();
    } catch {
      // A part of the cost stays, which bounds the work for an error with many such properties.
      this.#size = size + SIZE_OF_VALUE;
      return undefined;
    }
  }

  #pack(value: unknown, isThrown = false): Data<Described> {
    this.#size += SIZE_OF_VALUE + (typeof value === "string" ? value.length : 0);
    if (this.#size > MAX_SIZE) throw new Unsavable();
    if (value === null || typeof value === "boolean") return value;
    if (typeof value === "string" && value.isWellFormed()) return value;
    if (typeof value === "number") return Number.isFinite(value) ? value : { type: "number", text: String(value) };
    if (typeof value === "bigint") return { type: "bigint", text: String(value) };
    if (value === undefined) return { type: "undefined", text: "" };
    if (typeof value !== "object" || this.#ancestors.includes(value) || this.#ancestors.length >= MAX_DEPTH)
      throw new Unsavable();
    this.#ancestors.push(value);
    try {
      return isThrown || Error.isError(value) || value instanceof Error
        ? { error: this.describe(value) }
        : this.#packObject(value);
    } finally {
      this.#ancestors.pop();
    }
  }

  #packObject(value: object): Data<Described> {
    if (types.isDate(value)) return { type: "date", text: String(value.getTime()) };
    if (Array.isArray(value)) return Array.from(value, (member) => this.#pack(member));
    // An instance has methods, and that of an HTTP client has credentials.
    if (isInstance(value)) throw new Unsavable();
    return { members: Object.entries(value).map(([key, member]) => [this.#pack(key) as string, this.#pack(member)]) };
  }
}

export function fromData<Described>(data: Data<Described>, rebuild: (error: Described) => unknown): unknown {
  if (typeof data !== "object" || data === null) return data;
  if (Array.isArray(data)) return data.map((member) => fromData(member, rebuild));
  if ("error" in data) return rebuild(data.error);
  if ("members" in data) return Object.fromEntries(data.members.map(([key, value]) => [key, fromData(value, rebuild)]));
  if (data.type === "bigint") return BigInt(data.text);
  if (data.type === "date") return new Date(Number(data.text));
  return data.type === "number" ? Number(data.text) : undefined;
}
