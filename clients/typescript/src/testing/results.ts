// The results of an enqueue in a transaction, which the application needs before the test's ledger has the jobs.

import { isDeepStrictEqual } from "node:util";
import type { Added } from "../items/enqueued.js";
import type { CheckedItem, Fields } from "../items/items.js";
import { ApiError } from "../model/errors.js";
import { isFinished, toJob } from "../model/job.js";
import { decode } from "../model/json.js";
import type { Wire } from "../model/wire.js";
import { get, type Page, paged, type Query } from "../transport/http.js";
import { newStandIn } from "./journal.js";
import type { TestLedger } from "./ledger.js";

/** The job that has a deduplication key. */
interface Holder {
  id: string;
  payload: unknown;
  hasStarted?: boolean;
  hasFinished?: boolean;
}

/** This decides only what the application is told. The ledger finds the duplicates itself, after the commit. */
export async function predict(ledger: TestLedger, queue: string, items: CheckedItem[]): Promise<Added[]> {
  const hasKeys = items.some(({ fields }) => fields.dedupKey);
  const holders = hasKeys ? await holdersIn(ledger, queue) : new Map<string, Holder>();
  return items.map(({ fields, payload: json }) => {
    const payload = decode(json);
    const holder = fields.dedupKey ? holders.get(fields.dedupKey) : undefined;
    if (holder && !hasFreedKey(holder, fields)) {
      const replaced = fields.onDuplicate === "replace";
      const payloadDiffers = !replaced && !isDeepStrictEqual(payload, holder.payload);
      return { id: holder.id, created: false, payloadDiffers, replaced };
    }
    const id = newStandIn(queue);
    if (fields.dedupKey) holders.set(fields.dedupKey, { id, payload });
    return { id, created: true, payloadDiffers: false, replaced: false };
  });
}

function hasFreedKey({ hasStarted = false, hasFinished = false }: Holder, fields: Fields): boolean {
  return fields.onDuplicate === "replace" ? hasStarted || hasFinished : hasFinished && fields.whileLive === true;
}

async function holdersIn(ledger: TestLedger, queue: string): Promise<Map<string, Holder>> {
  const { http, journal } = ledger;
  const holders = new Map<string, Holder>();
  await ledger.deliver();
  const pending = [...journal.pending.values()].filter((entry) => entry.queue === queue);
  const read = (paging: Query) => http.call<Page<Wire<"Item">>>(get(`/queues/${queue}/items`, paging), {});
  try {
    // The newest comes first.
    for await (const { id, raw, attempts, state } of paged(read, (item) => toJob(item, http.cipher))) {
      if (typeof raw.dedupKey !== "string" || holders.has(raw.dedupKey)) continue;
      const progress = { hasStarted: attempts > 0, hasFinished: isFinished(state) };
      holders.set(raw.dedupKey, { id: journal.withStandIns(id), payload: raw.payload, ...progress });
    }
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "not-found")) throw error;
  }
  for (const { ids, items } of pending) {
    for (const [index, { dedupKey, payload }] of (decode(items) as Wire<"NewItem">[]).entries()) {
      const id = ids[index];
      if (id && dedupKey && holders.get(dedupKey)?.id !== id) holders.set(dedupKey, { id, payload });
    }
  }
  return holders;
}
