import { type Client, defineJob } from "acta-client";

export const trial = defineJob<{ email: string }, string>({ name: "trial", queue: "plain/trials" });
export const mailer = { send: async (to: string, subject: string) => console.log(`to ${to}: ${subject}`) };

export function trialWorker(client: Client) {
  return client.worker(trial.queue).handle(trial, async (job) => {
    await job.step("welcome", () => mailer.send(job.payload.email, "Welcome"));
    await job.sleep("14d", { step: "trial" });
    const payment = await job.waitForSignal("paid", { timeout: "3d", step: "payment" });
    if (payment !== undefined) return "subscribed";
    await job.step("remind", () => mailer.send(job.payload.email, "Please pay"));
    return "reminded";
  });
}
