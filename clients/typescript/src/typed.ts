// The automatic mark of a job that was added through a definition. A server of release 0.4 refuses the field `typed`,
// so the mark stays apart from the option of that name.

import type { JobDefinition } from "./definition.js";
import { ApiError } from "./errors.js";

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

/** Calls `send` with the mark if there is one, and again without it if the server refuses that. */
export function sendMarked<T>(hasMark: boolean, send: (withMark: boolean) => Promise<T>): Promise<T> {
  if (!hasMark) return send(false);
  return send(true).catch((error: unknown) => {
    if (!refusesTyped(error)) throw error;
    return send(false);
  });
}

function refusesTyped(error: unknown): boolean {
  return error instanceof ApiError && error.status === 400 && error.field?.split(".").at(-1) === "typed";
}
