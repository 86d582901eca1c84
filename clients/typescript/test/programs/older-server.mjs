// tests/upgrade runs this with the path of the previous release's binary.

import assert from "node:assert/strict";
import { startServer } from "acta-client/testing";

const server = await startServer({ binary: process.argv[2] });
const { client } = server;
const queue = client.queue("plain/a");
const nothing = () => undefined;

await queue.enqueueMany([{ name: "row" }, { name: "row" }]);

for (const use of [
  () => queue.enqueue(0, { metadata: { tenant: "north" } }),
  () => queue.enqueue(0, { cost: 2 }),
  () => client.worker([queue, "plain/b"]).handle(nothing).run(),
  () => client.worker(queue).onFailure(nothing).run(),
  () => client.worker(queue).handle(nothing).run(),
]) {
  await assert.rejects(use, /needs a newer server/);
}
await server.stop();
