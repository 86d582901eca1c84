// Which jobs get the option `typed` from their definition.

import type { JobDefinition } from "./definition.js";

interface Retries {
  maxAttempts?: number | null | undefined;
  retryable?: boolean | null | undefined;
}

export function allowsNoRetry({ maxAttempts, retryable }: Retries): boolean {
  return maxAttempts === 1 || retryable === false;
}

/** Whether the definition's schema has accepted the job, or the caller allows retries that the definition does not. */
export function impliesTyped(definition: JobDefinition | undefined, job: Retries): boolean {
  if (!definition) return false;
  return definition.schema !== undefined || (allowsNoRetry(definition.defaults) && !allowsNoRetry(job));
}
