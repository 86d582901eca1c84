import { isAbsolute } from "node:path";
import { pathToFileURL } from "node:url";
import { refuseUnknown, ValidationError } from "../../errors.js";
import { checkInteger } from "../../names.js";

/** Runs each handler in a child process, so that one that hangs or crashes harms no other job. */
export interface Isolation {
  /** The module that exports this worker with its handlers, as a URL or an absolute path. Each child imports it. */
  module: string | URL;
  /** Replace a child after this many jobs. */
  maxJobs?: number | undefined;
  /** Replace a child after a job that leaves it above this many bytes of resident memory. */
  maxMemory?: number | undefined;
}

export interface CheckedIsolation {
  /** A URL. */
  module: string;
  maxJobs: number;
  maxMemory: number;
}

export function checkIsolation(isolation: Isolation): CheckedIsolation {
  refuseUnknown(isolation, ["module", "maxJobs", "maxMemory"], "isolation");
  const given = String(isolation.module);
  if (!isAbsolute(given) && !given.startsWith("file:")) {
    throw new ValidationError("isolation.module must be a file URL or an absolute path, such as import.meta.url");
  }
  const limit = (name: "maxJobs" | "maxMemory") =>
    isolation[name] === undefined ? Infinity : checkInteger(name, isolation[name], 1, Number.MAX_SAFE_INTEGER);
  const module = isAbsolute(given) ? pathToFileURL(given).href : given;
  return { module, maxJobs: limit("maxJobs"), maxMemory: limit("maxMemory") };
}
