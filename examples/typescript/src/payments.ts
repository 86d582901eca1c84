// Stands for a payment provider. A real one should get the order as its idempotency key.

import { setTimeout as delay } from "node:timers/promises";

type Answer = { status: 200; receipt: string } | { status: 402 } | { status: 429; retryAfterSeconds: number };

let calls = 0;

export async function charge(order: number, cents: number, signal: AbortSignal): Promise<Answer> {
  await delay(100, undefined, { signal });
  if (calls++ % 10 === 0) return { status: 429, retryAfterSeconds: 1 };
  return cents > 100_000 ? { status: 402 } : { status: 200, receipt: `R-${order}` };
}
