import { AsyncResource } from "node:async_hooks";
import { activeTraceparent } from "../hooks/tracing.js";
import type { Added } from "../items/enqueued.js";
import type { CheckedItem } from "../items/items.js";
import { onAbort, type Scope } from "../runtime/bounds.js";
import type { Request } from "../transport/http.js";

/**
 * Sends items in one request under an idempotency key, by default a new one. With `shared`, the request has no trace
 * context, because the active one may be that of any caller.
 */
export type Post = (
  items: CheckedItem[],
  scope: Scope,
  key?: string,
  shared?: Pick<Request, "retry" | "onDoubt" | "hasFallback">,
) => Promise<Added[]>;

/** A single enqueue that waits for a request. Create it in the context of that enqueue. */
export class Caller {
  readonly result: Promise<Added[]>;
  /** With the caller's trace context, which a shared request cannot have as a header. */
  readonly item: CheckedItem;
  readonly resolve: (added: Added[]) => void;
  readonly reject: (error: unknown) => void;
  readonly #context = new AsyncResource("acta.enqueue");

  constructor(
    item: CheckedItem,
    readonly scope: Scope,
  ) {
    const traceparent = item.fields.traceparent ?? activeTraceparent();
    this.item = traceparent ? { ...item, fields: { ...item.fields, traceparent } } : item;
    ({ promise: this.result, resolve: this.resolve, reject: this.reject } = Promise.withResolvers<Added[]>());
    onAbort(scope.signal, () => this.reject(scope.signal.reason));
  }

  get hasLeft(): boolean {
    return this.scope.signal.aborted;
  }

  /** Makes the request that the call would have made without sharing. It never rejects. */
  sendAlone(post: Post): Promise<void> {
    return this.#context.runInAsyncScope(() => post([this.item], this.scope)).then(this.resolve, this.reject);
  }
}
