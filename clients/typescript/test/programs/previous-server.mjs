// tests/upgrade runs this with the URL of a server of the previous release.

import assert from "node:assert/strict";
import { Client } from "acta-client";

for (const queues of ["plain/q", ["plain/q", "plain/other"]]) {
  const worker = new Client({ url: process.argv[2] }).worker(queues).handle(() => undefined);
  await assert.rejects(worker.run(), /this client needs a newer server/);
}
