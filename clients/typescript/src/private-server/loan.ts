// Lets an isolated handler's process use its worker's private server. Each would otherwise need a process and a
// connection of its own.

import { shared } from "../runtime/copies.js";
import type { Address } from "../transport/transport.js";
import type { StartFailure } from "./launcher.js";

export interface Lender {
  /** Has the worker start its server. */
  start(): Promise<StartFailure | undefined>;
  /** Tells the server's address now, and whenever it changes. */
  follow(listener: (address: Address | undefined) => void): void;
}

/** By the key of the ledger. */
export const lenders = shared("privateServerLenders", () => new Map<string, Lender>());
