// The definitions that the web server and the worker share.

import { defineJob } from "acta-client";
import { z } from "zod";

export const QUEUE = "plain/shop";

export const fulfil = defineJob({
  name: "fulfil",
  queue: QUEUE,
  schema: z.object({ order: z.number().int(), cents: z.number().int().positive() }),
  defaults: { maxAttempts: 5, attemptTimeout: "1m" },
}).returning<{ receipt: string }>();

export const report = defineJob<void, { orders: number }>({ name: "report", queue: QUEUE });
