import { BusinessError, type Client, defineJob, type WorkerOptions } from "acta-client";

/** A database or a server. The `orchestrator` command has the same default. */
export const url = process.env.ACTA_URL || "sqlite:.orchestrator/acta.db";

const taxPercent: Record<string, number> = { DE: 19, NL: 21 };

/** Returns an invoice's total in cents. */
export const addTax = defineJob<{ country: string; cents: number }, number>({
  name: "add-tax",
  queue: "plain/invoices",
  defaults: { maxAttempts: 5, attemptTimeout: "1m" },
});

export function createWorker(client: Client, options: WorkerOptions = {}) {
  return client.worker(addTax.queue, options).handle(addTax, (job) => {
    const { country, cents } = job.payload;
    const percent = taxPercent[country];
    if (percent === undefined) {
      // A business error fails the job at once. Any other error is retried.
      throw new BusinessError(`no tax rate for ${country}`, { code: "unknown-country" });
    }
    const total = cents + Math.floor((cents * percent) / 100);
    console.log(`${job.id}: the total is ${total} cents`);
    return total;
  });
}
