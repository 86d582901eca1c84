// Lets a client's concurrent enqueues share requests, where each gets the result that it would get alone.

import type { Added } from "../items/enqueued.js";
import type { CheckedItem } from "../items/items.js";
import type { Scope } from "../runtime/bounds.js";
import { clearTimeout, setImmediate, setTimeout } from "../runtime/timers.js";
import { Caller, type Post } from "./caller.js";
import { MAX_WAIT_IN_LANE_MS, SharedRequest } from "./request.js";

// Far below the server's limits: more would gain little, and a refused request is repeated for each caller.
const MAX_ITEMS = 100;
const MAX_PAYLOAD_CHARACTERS = 256 * 1024;
// How long a slow request may hold up later calls that have no lane.
const MAX_WAIT_MS = 25;
// After the server has refused to share, this many calls go alone. By then the queue's `maxBacklog` may be gone.
const CALLS_AFTER_REFUSAL = 200;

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
    const lanes = this.#busy.getOrInsertComputed(queue, () => new Map());
    const onIdle = () => {
      lanes.delete(lane);
      if (lanes.size === 0) this.#busy.delete(queue);
    };
    return lanes.getOrInsertComputed(lane, () => new Line(post, onIdle));
  }
}

/** Uploads take their own time, references reach the other items of a request, and a replacement may wait for a lock. */
function mayShare({ files, fields }: CheckedItem): boolean {
  return !files && !fields.ref && !fields.after?.length && fields.onDuplicate !== "replace";
}

/**
 * The single enqueues of one lane, or those of a queue that have none. Calls that come while a request is in flight
 * wait for it, and then go together. Lanes do not share, so that a locked one holds up only its own callers.
 */
class Line {
  readonly #waiting: Caller[] = [];
  /** The keys of the waiting jobs. Two jobs with one key must not share a request, or their results would change. */
  readonly #keys = new Set<string>();
  #characters = 0;
  #overdue: NodeJS.Timeout | undefined;
  /** The latest request. */
  #ahead: Promise<unknown> | undefined;
  /** How many more calls must go alone. */
  #unshared = 0;

  constructor(
    private readonly post: Post,
    private readonly onIdle: () => void,
  ) {}

  add(item: CheckedItem, scope: Scope): Promise<Added[]> {
    if (this.#unshared > 0) this.#unshared--;
    else if (this.#ahead) return this.#join(item, scope);
    this.flush();
    return this.#follow(this.post([item], scope), false);
  }

  /** Sends the waiting calls now. */
  flush(): void {
    if (this.#waiting.length === 0) return;
    const callers = this.#waiting.splice(0).filter(({ hasLeft }) => !hasLeft);
    clearTimeout(this.#overdue);
    this.#keys.clear();
    this.#characters = 0;
    const sent =
      callers.length > 1 && this.#unshared === 0
        ? new SharedRequest(callers, this.post, () => (this.#unshared = CALLS_AFTER_REFUSAL)).send()
        : Promise.all(callers.map((caller) => caller.sendAlone(this.post)));
    void this.#follow<unknown>(sent, callers.length > 1);
  }

  #join(item: CheckedItem, scope: Scope): Promise<Added[]> {
    const { key, dedupKey, lane } = item.fields;
    const keys = [key ?? [], dedupKey ?? []].flat();
    const isFull =
      this.#waiting.length === MAX_ITEMS || this.#characters + item.payload.length > MAX_PAYLOAD_CHARACTERS;
    if (isFull || keys.some((each) => this.#keys.has(each))) this.flush();
    if (this.#waiting.length === 0)
      this.#overdue = setTimeout(() => this.flush(), lane ? MAX_WAIT_IN_LANE_MS : MAX_WAIT_MS);
    const caller = new Caller(item, scope);
    this.#waiting.push(caller);
    for (const each of keys) this.#keys.add(each);
    this.#characters += item.payload.length;
    return caller.result;
  }

  #follow<T>(request: Promise<T>, hasSeveralCallers: boolean): Promise<T> {
    const advance = () => {
      if (this.#ahead !== request) return;
      if (this.#waiting.length > 0) this.flush();
      else this.onIdle();
    };
    const onEnd = () => {
      if (!hasSeveralCallers && this.#waiting.length === 0) advance();
      // The callers that were just answered may enqueue again in this turn of the event loop.
      else setImmediate(advance);
    };
    this.#ahead = request;
    request.then(onEnd, onEnd);
    return request;
  }
}
