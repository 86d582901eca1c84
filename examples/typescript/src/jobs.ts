// The definitions that the web server and the worker share.

import { defineJob } from "acta-client";
import { z } from "zod";

export const QUEUE = "plain/shop";
export const MAIL_QUEUE = "plain/mail";

export const fulfil = defineJob({
  name: "fulfil",
  queue: QUEUE,
  schema: z.object({ order: z.number().int(), cents: z.number().int().positive() }),
  // The payment provider counts a charge as two requests.
  defaults: { maxAttempts: 5, attemptTimeout: "1m", cost: 2 },
}).returning<{ receipt: string }>();

export const confirm = defineJob<{ order: number; receipt: string }>({ name: "confirm", queue: MAIL_QUEUE });

export const report = defineJob<void, { orders: number }>({ name: "report", queue: QUEUE });
