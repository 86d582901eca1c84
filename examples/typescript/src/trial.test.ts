import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "acta-client/testing";
import { mailer, trial, trialWorker } from "./trial.ts";

test("a customer who does not pay is reminded after 17 days", async (t) => {
  const server = await startServer();
  t.after(server.stop);
  const send = t.mock.method(mailer, "send", async () => {});
  const subjects = () => send.mock.calls.map((call) => call.arguments[1]);
  const worker = trialWorker(server.client);

  const job = await server.client.enqueue(trial, { email: "ada@example.com" });
  await server.assertEnqueued(trial, { payload: { email: "ada@example.com" } });
  await server.skip("16d", worker);
  assert.deepEqual(subjects(), ["Welcome"]);
  await server.skip("1d", worker);
  assert.deepEqual(subjects(), ["Welcome", "Please pay"]);
  assert.equal(await server.client.result(job), "reminded");
});
