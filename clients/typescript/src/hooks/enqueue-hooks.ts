// Passes checked items through the `enqueue` hooks, checks what those have made of them, and encrypts them.

import { type Batch, handled, NAMED_ITEM } from "../items/batch.js";
import { impliesTyped } from "../items/definition.js";
import { type CheckedItem, checkItem } from "../items/items.js";
import { refuseUnknown, ValidationError } from "../model/errors.js";
import { decode } from "../model/json.js";
import { around, type Enqueue, type Hook } from "./middleware.js";

type Write<Result> = (items: CheckedItem[]) => Promise<Result>;

export async function writeThrough<Result>(
  hooks: Hook<Enqueue>[],
  batch: Batch,
  write: Write<Result>,
): Promise<Result> {
  if (batch.validating) await batch.validating;
  if (hooks.length === 0) return write(encrypt(batch.items, batch));
  const call = toCall(batch);
  return around(hooks, call, { work: async () => write(encrypt(recheck(call, batch), batch)) });
}

/** For a transaction that may be synchronous. By the time this returns, it has either called `write` or thrown. */
export function writeThroughAtOnce<Result>(
  hooks: Hook<Enqueue>[],
  batch: Batch,
  write: Write<Result>,
): Promise<Result> {
  const refuse = (what: string) =>
    new ValidationError(`a SQLite transaction may be synchronous, and cannot wait for ${what}`);
  if (batch.validating) throw refuse("an asynchronous validator");
  if (hooks.length === 0) return write(encrypt(batch.items, batch));

  const call = toCall(batch);
  let failure: { error: unknown } | undefined;
  let hasWritten = false;
  // The chain turns errors into rejections, which come too late to roll such a transaction back.
  const watch = <T>(step: () => T): T => {
    try {
      return step();
    } catch (error) {
      failure ??= { error };
      throw error;
    }
  };
  const watched = hooks.map((hook): Hook<Enqueue> => ({ ...hook, call: (...all) => watch(() => hook.call(...all)) }));
  const result = around(watched, call, {
    async work() {
      if (failure) throw failure.error;
      hasWritten = true;
      return watch(() => write(encrypt(recheck(call, batch), batch)));
    },
  });
  if (!hasWritten) failure ??= { error: refuse("an enqueue hook; call next() or throw in a hook that is not async") };
  if (!failure) return result;
  void handled(result);
  throw failure.error;
}

function encrypt(items: CheckedItem[], { cipher }: Batch): CheckedItem[] {
  cipher.refuseLateKeys();
  if (!cipher.hasKeys) return items;
  return items.map((item, index) => {
    const what = items.length === 1 ? "payload" : `items[${index}].payload`;
    return { ...item, payload: cipher.encryptPayload(what, item.payload) };
  });
}

function toCall({ target, items }: Batch): Enqueue {
  const copies = items.map(({ given, payload, fields }) => ({
    ...target.definition?.defaults,
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)),
    name: fields.name ?? undefined,
    payload: decode(payload),
    metadata: { ...fields.metadata },
  }));
  return { queue: target.queue, items: copies };
}

/** Checks the items after the hooks, but not against the schema, because a hook may have compressed the payload. */
function recheck({ queue, items }: Enqueue, batch: Batch): CheckedItem[] {
  if (queue !== batch.target.queue || !Array.isArray(items) || items.length !== batch.items.length) {
    throw new ValidationError("an enqueue hook cannot change the queue or the number of items; throw to refuse them");
  }
  return items.map((item, index) => {
    const position = `the middleware's items[${index}]`;
    refuseUnknown(item, NAMED_ITEM, position);
    const checked = checkItem(queue, `${position}.`, item, item.name);
    checked.fields.typed ??= impliesTyped(batch.target.definition, checked.fields);
    return checked;
  });
}
