// Tells whether code runs inside a step's work.

import { AsyncLocalStorage } from "node:async_hooks";

const storage = new AsyncLocalStorage<{ owner: object | undefined }>();
let running = 0;

export async function asStepOf(owner: object, work: () => unknown): Promise<unknown> {
  const context: { owner: object | undefined } = { owner };
  running++;
  try {
    return await storage.run(context, work);
  } finally {
    context.owner = undefined;
    // Before Node.js 24, an enabled storage slows every promise of the process.
    if (--running === 0) storage.disable();
  }
}

export function isInStepOf(owner: object): boolean {
  return storage.getStore()?.owner === owner;
}
