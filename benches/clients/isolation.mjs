// The TypeScript worker of isolation.py.

import { createRequire } from "node:module";

const { Client } = createRequire(new URL("../../clients/typescript/package.json", import.meta.url))("acta-client");

export const worker = new Client()
  .worker("plain/bench", {
    concurrency: Number(process.env.CONCURRENCY),
    isolation: process.env.ISOLATED ? { module: import.meta.url } : undefined,
  })
  .handle(() => undefined);
