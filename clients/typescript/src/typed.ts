// The automatic mark of a payload that a definition's schema has accepted. A server of release 0.4 refuses the field
// `typed`, so the mark stays apart from the option of that name.

import { ApiError } from "./errors.js";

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
