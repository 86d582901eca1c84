// Turns a step's error into the value that the ledger saves, and that value into the same error for a later run.

import { isDeepStrictEqual } from "node:util";
import * as errors from "../../model/errors.js";
import { BusinessError, StepTimeoutError, SystemError } from "../../model/failures.js";
import { JobFailedError } from "../../model/job.js";
import { clip, decode, encode } from "../../model/json.js";
import { messageOf, orElse, peek } from "../../model/thrown.js";
import { hasBrand } from "../../runtime/copies.js";
import { type Data, fromData, Packer } from "./error-data.js";
import { guard, type Halt, originalOf, standInFor } from "./stand-in.js";

export type ErrorClass = abstract new (...parameters: never[]) => unknown;

export interface SavedFailure {
  kind: "business" | "system";
  message: string;
  code?: string | undefined;
  details?: unknown;
  retryAfter?: string | undefined;
  /** Left out if the other members say everything, so that a handler in any language can replay the failure. */
  class?: { language: string; name: string; value?: Data<SavedObject> };
}

/** An error, or another object that was thrown. */
interface SavedObject {
  name: string;
  /** Its nearest class that needs no declaration. */
  base: string;
  isBase: boolean;
  /** Its own and inherited properties. One without a `value` could not be saved. */
  properties: { key: string; isSymbol: boolean; isEnumerable: boolean; value?: Data<SavedObject> }[];
  /** What its own `toString` has returned. */
  text?: string | undefined;
}

const LANGUAGE = "typescript";
const MAX_MESSAGE_BYTES = 64 * 1024;
const MAX_CODE_BYTES = 200;
/** Follows the saved name of a class that is not the declared class of that name. */
const NAMESAKE = " (not the declared one)";
const CATCH_INSIDE =
  "catch the error inside the step's function, return a value or throw a BusinessError there, " +
  "and restart the job from that step";
const INSPECT = Symbol.for("nodejs.util.inspect.custom");
const { ActaError, ApiError, AttachmentError, DecryptionError, QueueFullError, TimeoutError, UnavailableError } =
  errors;

/** Saved data can choose only among these and the step's own `errors`. */
const BASES = new Map<string, ErrorClass>(
  Object.entries({
    ...{ Object, Error, AggregateError, DOMException, EvalError, RangeError, ReferenceError, SyntaxError, TypeError },
    ...{ URIError, BusinessError, StepTimeoutError, SystemError, JobFailedError, ActaError, ApiError, AttachmentError },
    ...{ DecryptionError, QueueFullError, TimeoutError, UnavailableError, ValidationError: errors.ValidationError },
  }),
);

export function checkErrorClasses(given: unknown = []): readonly ErrorClass[] {
  const isClass = (entry: unknown): entry is ErrorClass => typeof entry === "function" && Boolean(entry.prototype);
  if (!Array.isArray(given) || !given.every(isClass))
    throw new errors.ValidationError("errors must be an array of classes, such as [CardDeclined]");
  const twice = given.find((type) => given.some((other) => other !== type && other.name === type.name));
  if (twice) throw new errors.ValidationError(`errors has two classes named ${JSON.stringify(twice.name)}`);
  return given;
}

export function retryAfterOf(error: unknown): string | undefined {
  return error instanceof SystemError && error.retryAfterMs !== undefined ? `${error.retryAfterMs}ms` : undefined;
}

export function describeError(error: unknown, declared: readonly ErrorClass[]): SavedFailure {
  return peek(() => {
    const isOurs = error instanceof BusinessError || error instanceof SystemError;
    const failure: SavedFailure = {
      kind: error instanceof BusinessError ? "business" : "system",
      message: clip(messageOf(error), MAX_MESSAGE_BYTES),
      code: isOurs && typeof error.code === "string" ? clip(error.code, MAX_CODE_BYTES) : undefined,
      details: isOurs ? orElse(() => asJson(error.details), undefined) : undefined,
      retryAfter: retryAfterOf(error),
    };
    if (isOurs && !originalOf(error) && !("cause" in error) && isDeepStrictEqual(error, ownError(failure)))
      return failure;
    const packer: Packer<SavedObject> = new Packer((object) => describeObject(object, declared, packer));
    const value = packer.packThrown(error);
    const name = typeof value === "object" && value && "error" in value ? value.error.name : typeof error;
    return { ...failure, class: { language: LANGUAGE, name, value } };
  });
}

/** `halt` fails the job. It is also called later, when the handler uses what could not be rebuilt. */
export function rebuildError(failure: SavedFailure, declared: readonly ErrorClass[], halt: Halt): unknown {
  const { class: saved, kind } = failure;
  if (!saved || (saved.language !== LANGUAGE && kind === "business")) return ownError(failure);
  if (saved.language === LANGUAGE && saved.value !== undefined)
    return fromData(saved.value, (object) => rebuildObject(object, declared, halt));
  const what = saved.language === LANGUAGE ? `a thrown ${saved.name}` : `the ${saved.language} class ${saved.name}`;
  halt(
    `${what}, which this handler cannot rebuild; throw a BusinessError or a SystemError, and restart the job from that step`,
  );
  return ownError(failure);
}

function ownError({ kind, message, code, details, retryAfter }: SavedFailure): Error {
  if (kind === "business") return new BusinessError(message, { code, details });
  if (code === "step-timeout") return new StepTimeoutError(message);
  return new SystemError(message, { code, details, retryAfter });
}

function asJson(details: unknown): unknown {
  const json = encode("details", details);
  return details === undefined || json.length > MAX_MESSAGE_BYTES ? undefined : decode(json);
}

/** The name of the class of this prototype, if it needs no declaration. It may be from another copy of this package. */
function baseNameOf(prototype: object): string | undefined {
  for (const [name, type] of BASES)
    if (
      prototype === type.prototype ||
      (hasBrand(prototype, name) && !hasBrand(Object.getPrototypeOf(prototype), name))
    )
      return name;
  return undefined;
}

function describeObject(error: object, declared: readonly ErrorClass[], packer: Packer<SavedObject>): SavedObject {
  const holders = [error];
  let base;
  for (let holder = error; !base;) {
    holder = Object.getPrototypeOf(holder) as object;
    base = holder ? baseNameOf(holder) : "Object";
    if (!base) holders.push(holder);
  }
  const keys = new Set(holders.flatMap((holder) => Reflect.ownKeys(holder)));
  // The stack goes last, so that it takes no room from the data.
  if (keys.delete("stack")) keys.add("stack");
  if (base === "DOMException") keys.add("name").add("message");
  const properties = [...keys].flatMap((key) => {
    const text = typeof key === "string" ? key : Symbol.keyFor(key);
    if (text === undefined || key === "constructor" || key === "toString" || key === INSPECT) return [];
    const isEnumerable = Object.prototype.propertyIsEnumerable.call(error, key);
    return { key: text, isSymbol: key !== text, isEnumerable, value: packer.packProperty(error, key) };
  });
  const text = keys.has("toString") ? packer.packText(error) : undefined;
  return { ...(originalOf(error) ?? classOf(error, base, declared)), base, properties, text };
}

function classOf(error: object, base: string, declared: readonly ErrorClass[]): Pick<SavedObject, "name" | "isBase"> {
  // The errors of Node.js itself have classes of their own, which pass for the built-in ones.
  const type = (error.constructor ?? Object) as ErrorClass;
  const isBase = Boolean(type.prototype) && baseNameOf(type.prototype as object) === base;
  const isNamesake = !isBase && !declared.includes(type) && declared.some(({ name }) => name === type.name);
  return { name: isBase ? base : isNamesake ? type.name + NAMESAKE : String(type.name), isBase };
}

function rebuildObject(saved: SavedObject, declared: readonly ErrorClass[], halt: Halt): object {
  const { properties, text } = saved;
  const name = saved.name.replace(NAMESAKE, "");
  const base = BASES.get(saved.base) ?? Error;
  const type = saved.isBase ? base : declared.find((each) => each.name === saved.name);
  const error = blank(base, properties);
  // No constructor runs, because its parameters are not known.
  Object.setPrototypeOf(error, (type ?? base).prototype as object);
  const isNamesake = name !== saved.name;
  const advice = isNamesake
    ? `\`errors\` has another class of that name, so ${CATCH_INSIDE}`
    : `add \`errors: [${name}]\` to the step's options; \`jobs restart\` then continues the job`;
  for (const { key: text, isSymbol, isEnumerable: enumerable, value } of properties) {
    const key = isSymbol ? Symbol.for(text) : text;
    if (value === undefined && key === "stack") continue;
    if (value === undefined) {
      const ifMethod = type || isNamesake ? "" : `. If \`${text}\` is a method, you can instead ${advice}`;
      guard(error, key, enumerable, () =>
        halt(`${name}, whose \`${text}\` could not be saved; ${CATCH_INSIDE}${ifMethod}`),
      );
    } else {
      const rebuilt = fromData(value, (inner) => rebuildObject(inner, declared, halt));
      Object.defineProperty(error, key, { value: rebuilt, enumerable, writable: true, configurable: true });
    }
  }
  if (text !== undefined) Object.defineProperty(error, "toString", { value: () => text, configurable: true });
  if (type) return error;
  return standInFor(error, name, () => halt(`${name}, and the handler needs that class; ${advice}`));
}

/** A real error, so that `Error.isError` and the getters of a `DOMException` accept it. */
function blank(base: ErrorClass, properties: SavedObject["properties"]): object {
  if (base === Object) return {};
  if (base !== DOMException) return new Error();
  // Its `code` follows from its name.
  const name = properties.find(({ key }) => key === "name")?.value;
  return new DOMException("", typeof name === "string" ? name : undefined);
}
