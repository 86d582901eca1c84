// Fulfils orders, and counts them each weekday morning. Ctrl+C lets running jobs finish.

import { setTimeout as delay } from "node:timers/promises";
import { BusinessError, Client } from "acta-client";
import { pool } from "./database.js";
import { fulfil, QUEUE, report } from "./jobs.js";

/** Stands for a payment provider. A real one should get the order as its idempotency key. */
async function charge(order: number, cents: number, signal: AbortSignal): Promise<string> {
  await delay(100, undefined, { signal });
  if (cents > 100_000) throw new BusinessError("the card was declined", { code: "DECLINED" });
  return `R-${order}`;
}

const acta = new Client();
const worker = acta.worker(QUEUE, { concurrency: 10 });

worker.handle(fulfil, async (job) => {
  const { order, cents } = job.payload;
  // If the update fails, the retry gets the saved receipt and does not charge again.
  const receipt = await job.step("charge", () => charge(order, cents, job.signal));
  await pool.query("UPDATE orders SET receipt = $1 WHERE id = $2", [receipt, order]);
  return { receipt };
});

worker.handle(report, async () => {
  const { rows } = await pool.query<{ orders: number }>("SELECT count(receipt)::integer AS orders FROM orders");
  return rows[0];
});

await acta.schedule(report, "shop-report", { schedule: "30 6 * * MON-FRI", timezone: "Europe/Berlin" });
await worker.run();
await pool.end();
