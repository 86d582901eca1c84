// The client of both programs. Its middleware carries a web request's id to the jobs that the request causes.

import { AsyncLocalStorage } from "node:async_hooks";
import { Client, type Middleware } from "acta-client";

export const requestId = new AsyncLocalStorage<string>();

const requestIds: Middleware = {
  enqueue({ items }, next) {
    for (const item of items) item.metadata.requestId ??= requestId.getStore();
    return next();
  },
  handle: (job, next) => requestId.run(job.metadata.requestId, next),
  // The jobs of a batch come from different requests.
  handleBatch: (_jobs, next) => next(),
};

// The short timeout keeps a web request from hanging. It does not end the worker, which waits for the ledger.
export const acta = new Client({ timeout: "5s", wake: true, middleware: [requestIds] });
