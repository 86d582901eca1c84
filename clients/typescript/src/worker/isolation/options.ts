import { createRequire } from "node:module";
import { isAbsolute } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { refuseUnknown, ValidationError } from "../../model/errors.js";
import { checkInteger } from "../../model/names.js";
import { orElse } from "../../model/thrown.js";

/** Runs each handler in a child process, so that one that hangs or crashes harms no other job. */
export interface Isolation {
  /**
   * The module that exports this worker with its handlers, as a URL or an absolute path. Each child imports it. It may
   * instead be the program itself, as `process.argv[1]` is in a bundle. Each child then runs that up to the call of `run`.
   */
  module: string | URL;
  /** Replace a child after this many jobs. */
  maxJobs?: number | undefined;
  /** Replace a child after a job that leaves it above this many bytes of resident memory. */
  maxMemory?: number | undefined;
}

export interface CheckedIsolation {
  /** A URL. */
  module: string;
  isProgram: boolean;
  maxJobs: number;
  maxMemory: number;
}

export function checkIsolation(isolation: Isolation): CheckedIsolation {
  refuseUnknown(isolation, ["module", "maxJobs", "maxMemory"], "isolation");
  const given = String(isolation.module);
  if (!isAbsolute(given) && !given.startsWith("file:")) {
    throw new ValidationError(
      "isolation.module must be a file URL or an absolute path, such as import.meta.url, or process.argv[1] in a bundle",
    );
  }
  const limit = (name: "maxJobs" | "maxMemory") =>
    isolation[name] === undefined ? Infinity : checkInteger(name, isolation[name], 1, Number.MAX_SAFE_INTEGER);
  const module = isAbsolute(given) ? pathToFileURL(given).href : given;
  const program = orElse(() => asProgram(module), undefined);
  return {
    module: program ?? module,
    isProgram: program !== undefined,
    maxJobs: limit("maxJobs"),
    maxMemory: limit("maxMemory"),
  };
}

/** The URL of the running program, if this module is that. Its command may have used a link, or left out the extension. */
function asProgram(module: string): string | undefined {
  const { resolve } = createRequire(module);
  const path = resolve(fileURLToPath(module));
  return path === resolve(process.argv[1] ?? "") ? pathToFileURL(path).href : undefined;
}
