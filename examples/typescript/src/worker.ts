// Fulfils and confirms orders, and counts them each weekday morning. Ctrl+C lets running jobs finish.

import { BusinessError } from "acta-client";
import { acta, requestId } from "./acta.ts";
import { pool } from "./database.ts";
import { confirm, fulfil, MAIL_QUEUE, QUEUE, report } from "./jobs.ts";
import { charge } from "./payments.ts";

// While both queues have jobs, orders get three of every four starts.
const worker = acta.worker({ [QUEUE]: 3, [MAIL_QUEUE]: 1 }, { concurrency: 10, grace: "20s", lease: "20s" });

worker.handle(fulfil, async (job) => {
  const { order, cents } = job.payload;
  // If the update fails, the retry gets the saved receipt and does not charge again.
  const receipt = await job.step("charge", async () => {
    const answer = await charge(order, cents, job.signal);
    // Every worker leaves the provider alone for that long, and the job uses no attempt.
    if (answer.status === 429) return job.holdLimit(`${answer.retryAfterSeconds}s`);
    if (answer.status === 402) throw new BusinessError("the card was declined", { code: "DECLINED" });
    return answer.receipt;
  });
  await pool.query("UPDATE orders SET receipt = $1 WHERE id = $2", [receipt, order]);
  await acta.enqueue(confirm, { order, receipt }, { dedupKey: receipt });
  return { receipt };
});

worker.onFailure(fulfil, async ({ payload, failure }) => {
  console.log(`[${requestId.getStore()}] order ${payload.order} failed: ${failure.message}`);
  await pool.query("UPDATE orders SET status = 'failed' WHERE id = $1", [payload.order]);
});

worker.handleBatch(confirm, { size: 100, wait: "500ms" }, async (jobs) => {
  for (const { metadata, payload } of jobs) console.log(`[${metadata.requestId}] mailed ${payload.receipt}`);
  const orders = jobs.map(({ payload }) => payload.order);
  await pool.query("UPDATE orders SET status = 'confirmed' WHERE id = ANY($1)", [orders]);
});

worker.handle(report, async () => {
  const { rows } = await pool.query<{ orders: number }>("SELECT count(receipt)::integer AS orders FROM orders");
  return rows[0];
});

worker.schedule(report, "shop-report", { schedule: "30 6 * * MON-FRI", timezone: "Europe/Berlin" });

await worker.run();
await pool.end();
