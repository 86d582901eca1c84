// What code declares for the ledger to keep: a schedule, a limit or a queue's settings.

import { bounded, type CallOptions } from "../runtime/bounds.js";
import type { Http, Reply, Request } from "../transport/http.js";

/**
 * The client has checked it. Storing it again changes nothing.
 * @internal
 */
export interface Declaration<Result = unknown> {
  /** For errors, such as `the schedule daily`. */
  title: string;
  /** A later declaration with the same key replaces this one. */
  key: string;
  store(send: <Body>(request: Request) => Promise<Reply<Body>>): Promise<Result>;
}

/**
 * Stores it as a whole call.
 * @internal
 */
export function storeNow<Result>(http: Http, declaration: Declaration<Result>, options: CallOptions): Promise<Result> {
  return bounded(options, http.timeoutMs, (scope) => declaration.store((request) => http.send(request, scope)));
}
