// kit.test.mjs runs this file.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";

afterEach(() => vi.useRealTimers());

// The first test loads the client under fake timers, as after a set-up file that installs them.
test.each(["before", "after"])("timers are faked %s the import", { timeout: 60_000 }, async () => {
  vi.useFakeTimers({ now: 0 });
  const { startServer } = await import("acta-client/testing");
  const { client, skip, stop } = await startServer();
  onTestFinished(stop);
  const send = vi.fn(() => Date.now());
  const worker = client.worker("plain/trials", { handleSignals: false }).handle(async (job) => {
    await job.sleep("14d", { step: "trial" });
    return job.step("remind", send);
  });

  const added = await client.queue("plain/trials").enqueue();
  await worker.run({ untilIdle: true });
  const result = client.result(added);
  vi.runAllTimers();
  await skip("13d", worker);
  expect(send).not.toHaveBeenCalled();
  await skip("1d", worker);
  expect(await result).toBe(0);
});

test("a private server is reached under fake timers", { timeout: 60_000 }, async () => {
  const folder = mkdtempSync(join(tmpdir(), "acta-vitest-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { Client } = await import("acta-client");
  vi.useFakeTimers({ now: 0 });
  const client = new Client({ url: `sqlite:${join(folder, "acta.db")}` });
  const added = await client.queue("plain/trials").enqueue(7);
  expect((await client.job(added)).payload).toBe(7);
});
