import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "acta-client/testing";
import { addTax, createWorker } from "./jobs.ts";

test("tax is added", async (t) => {
  const server = await startServer();
  t.after(server.stop);

  const added = await server.client.enqueue(addTax, { country: "DE", cents: 10_000 });
  await server.runDue(createWorker(server.client));
  assert.equal(await server.client.result(added), 11_900);
});

test("an unknown country fails", async (t) => {
  const server = await startServer();
  t.after(server.stop);

  await server.client.enqueue(addTax, { country: "XX", cents: 10_000 });
  await assert.rejects(server.runDue(createWorker(server.client)), /no tax rate for XX/);
});
