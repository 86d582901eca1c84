// The lease of a finished job whose settle is delayed.

import assert from "node:assert/strict";
import { describe } from "node:test";
import { startProxy } from "./proxy.mjs";
import { eventually, fixture, node, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
const LEASE_MS = 2000;

describe("a finished job keeps its lease until its settle is answered", { concurrency: 2 }, () => {
  for (const [name, ISOLATED, isStopping] of [
    ["single", "", false],
    ["batch", "", true],
    ["single", "1", true],
    ["batch", "1", false],
  ]) {
    test(`${name}${ISOLATED && ", isolated"}${isStopping ? ", in a shutdown" : ""}`, async (context) => {
      const { client, queue, reaches } = fixture(server);
      const job = await queue.enqueue(null, { name });
      const expiry = async () => Date.parse((await client.job(job)).raw.leaseExpiresAt);
      let fault = 503;
      const proxy = await startProxy(context, server, ({ route }) => (route === "settle" ? fault : undefined));
      const running = node(context, ["test/programs/settling.mjs"], {
        ACTA_URL: proxy.url,
        QUEUE: queue.name,
        ISOLATED,
      });
      await eventually(() => proxy.sent("settle").length > 0);
      if (isStopping) running.child.kill();
      const first = await expiry();
      await eventually(async () => (await expiry()) > first + LEASE_MS);

      // The settle lands without an answer, so the server refuses the next heartbeats.
      fault = "lose";
      await reaches(job, "succeeded");
      const heartbeats = proxy.sent("heartbeat").length;
      await eventually(() => proxy.sent("heartbeat").length >= heartbeats + 2);
      fault = undefined;
      if (!isStopping) running.child.kill();
      assert.deepEqual([await running.ended, await client.result(job)], [[0, null], 1]);
      assert.doesNotMatch(running.stderr, /lost|cannot confirm|unsettled/);
    });
  }
});
