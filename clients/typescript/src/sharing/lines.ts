// Lets a client's concurrent enqueues share requests, where each gets the result that it would get alone.

import type { Added } from "../items/enqueued.js";
import type { CheckedItem } from "../items/items.js";
import type { Scope } from "../runtime/bounds.js";
import type { Post } from "./caller.js";
import { Line } from "./line.js";

export class Lines {
  /** The lines that have a request in flight, by queue and lane. */
  readonly #busy = new Map<string, Map<string, Line>>();

  /** `key` is the caller's idempotency key, which stands for a request with only these items. */
  add(queue: string, items: CheckedItem[], key: string | undefined, scope: Scope, post: Post): Promise<Added[]> {
    const [item] = items;
    if (item && items.length === 1 && key === undefined && mayShare(item))
      return this.#lineOf(queue, item.fields.lane ?? "", post).add(item, scope);
    // This request must not overtake the calls that are waiting.
    this.#busy.get(queue)?.forEach((line) => line.flush());
    return post(items, scope, key);
  }

  #lineOf(queue: string, lane: string, post: Post): Line {
    const lanes = this.#busy.get(queue) ?? new Map<string, Line>();
    const line =
      lanes.get(lane) ??
      new Line(post, () => {
        lanes.delete(lane);
        if (lanes.size === 0) this.#busy.delete(queue);
      });
    this.#busy.set(queue, lanes.set(lane, line));
    return line;
  }
}

/** Uploads take their own time, references reach the other items of a request, and a replacement may wait for a lock. */
function mayShare({ files, fields }: CheckedItem): boolean {
  return !files && !fields.ref && !fields.after?.length && fields.onDuplicate !== "replace";
}
