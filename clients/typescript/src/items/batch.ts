// Turns what a caller passes into checked items, for an enqueue or a spawn.

import type { Cipher } from "../encryption/cipher.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { decode } from "../model/json.js";
import { qualify } from "../model/names.js";
import { impliesTyped, isDefinition, type JobDefinition } from "./definition.js";
import { type CheckedItem, checkItem, JOB_OPTIONS, type NamedItem } from "./items.js";
import { inheritedMetadata } from "./metadata.js";
import { isThenable, validate } from "./schema.js";

/** Where jobs go. */
export interface Target {
  queue: string;
  /** The queue's name as the user gave it. */
  givenQueue?: string | undefined;
  definition?: JobDefinition | undefined;
}

export function targetOf(definition: JobDefinition): Target {
  if (isDefinition(definition)) return { queue: definition.queue, givenQueue: definition.givenQueue, definition };
  throw new ValidationError("expected a definition from defineJob; for a job without one, use client.queue(NAME)");
}

export function targetNamed(givenQueue: string): Target {
  return { queue: qualify(givenQueue), givenQueue };
}

export interface Batch {
  target: Target;
  cipher: Cipher;
  items: CheckedItem[];
  /** Set if the validator is asynchronous. The items are valid only once it has resolved. */
  validating: Promise<unknown> | undefined;
}

const ITEM = ["payload", ...JOB_OPTIONS];
export const NAMED_ITEM = ["name", ...ITEM];

/** With `single`, errors name no position. */
export function prepare(
  cipher: Cipher,
  target: Target,
  given: Iterable<NamedItem>,
  most: number,
  single = false,
): Batch {
  if (typeof (given as Partial<Iterable<unknown>> | null)?.[Symbol.iterator] !== "function") {
    throw new ValidationError("items must be an array or another iterable of objects such as { payload }");
  }
  const { queue, definition } = target;
  const inherited = inheritedMetadata();
  const items: CheckedItem[] = [];
  const validations: Promise<unknown>[] = [];
  for (const item of given) {
    if (items.length === most) throw new ValidationError(`one call takes at most ${most} items`);
    const position = `items[${items.length}]`;
    const prefix = single ? "" : `${position}.`;
    refuseUnknown(item, definition ? ITEM : NAMED_ITEM, position);
    const checked = checkItem(queue, prefix, item, definition?.name ?? item.name, definition?.defaults, inherited);
    checked.fields.typed ??= impliesTyped(definition, checked.fields);
    items.push(checked);
    const verdict = validateStored(cipher, definition, `${prefix}payload`, checked.payload);
    if (isThenable(verdict)) validations.push(handled(Promise.resolve(verdict)));
  }
  return { target, cipher, items, validating: validations.length > 0 ? handled(Promise.all(validations)) : undefined };
}

/** Validates the payload as the worker will read it, so that a `Date` which has become a string is noticed now. */
export function validateStored(
  cipher: Cipher,
  definition: JobDefinition | undefined,
  what: string,
  payload: string,
): unknown {
  return (
    definition?.schema && validate(definition.schema, `${what} of ${definition.name}`, decode(payload), cipher.hasKeys)
  );
}

/** Keeps a promise that may never be awaited from ending the process. Those who do await it still get its error. */
export function handled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
