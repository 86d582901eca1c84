import type { Declaration } from "../producing/schedules.js";
import type { Http } from "../transport/http.js";
import type { Handlers } from "./handlers.js";
import type { Weights } from "./order.js";

/**
 * What a child process or the test kit needs to run a worker's handlers.
 * @internal
 */
export interface Parts {
  http: Http;
  weights: Weights;
  handlers: Handlers;
  schedules: Declaration[];
  lease: string | undefined;
  graceMs: number;
}
