// The TypeScript worker of test_encryption.py. Its child is for the Rust worker.

import { createRequire } from "node:module";

const require = createRequire(new URL("../../clients/typescript/package.json", import.meta.url));
const { Client, encryption } = require("acta-client");

const middleware = [encryption({ keys: process.env.ACTA_ENCRYPTION_KEYS, readable: ["/tenant"] })];
const worker = new Client({ middleware }).worker("plain/reviews");

worker.handle("review", async (job) => {
  const account = await job.step("extend", () => `${job.payload.account} >typescript`);
  const payload = { ...job.payload, account };
  await job.spawn("approve", [{ name: "approve", payload }], { queue: "plain/approvals" });
  const children = await job.waitForChildren({ step: "approval" });
  for await (const child of children.results()) return { step: account, approve: child.output };
});

await worker.run();
