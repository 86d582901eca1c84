// In a child process: makes its clients use the worker's private server.

import type { StartFailure } from "../../private-server/launcher.js";
import { type Lender, lenders } from "../../private-server/loan.js";
import { keyOf } from "../../private-server/url.js";
import type { Address } from "../../transport/transport.js";
import { type Loan, type Order, report } from "./messages.js";

export function borrow({ url, key }: Loan): void {
  const listeners = new Set<(address: Address | undefined) => void>();
  const waiting: ((failure: StartFailure | undefined) => void)[] = [];
  let address: Address | undefined;

  process.on("message", (order: Order) => {
    if (order.kind === "serverStarted") waiting.shift()?.(order.failure);
    if (order.kind !== "serverMoved") return;
    address = order.address;
    for (const listener of listeners) listener(address);
  });
  const lender: Lender = {
    start() {
      report({ kind: "needsServer" });
      return new Promise((resolve) => waiting.push(resolve));
    },
    follow(listener) {
      listeners.add(listener);
      listener(address);
    },
  };
  // The worker's process may have changed its folder since it made its client.
  lenders.set(key, lender).set(keyOf(url, process.cwd()), lender);
}
