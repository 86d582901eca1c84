// tests/upgrade runs this with the URL of the previous release's server.

import { Client } from "acta-client";

const worker = new Client({ url: process.argv[2] }).worker("plain/q");
worker.handleBatch("book", { size: 16 }, (jobs) => {
  if (jobs.some(({ payload }) => payload === "bad")) throw new Error("a bad row");
});
await worker.run({ untilIdle: true });
