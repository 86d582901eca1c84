// Finds the `orchestrator` binary.

import { basename, resolve } from "node:path";
import { messageOf } from "../model/thrown.js";
import { load, MissingPackage, ownFolders } from "../runtime/packages.js";
import { VERSION } from "../version.js";

export interface Binary {
  /** An absolute path, or a name on the PATH. */
  path: string;
  /** What to do if it is missing, or of an earlier release. */
  advice: string;
}

const INSTALL = `install acta-orchestrator ${VERSION} and its package for this platform`;
const OTHERWISE = "otherwise put orchestrator on the PATH, or set ACTA_ORCHESTRATOR";
// A standalone build has only the files that Next.js has seen imported.
const IN_NEXT =
  'for a standalone build of Next.js, add outputFileTracingIncludes: { "/**": ["node_modules/acta-orchestrator*/**"] } ' +
  "to next.config";

/** The one that is given, or else `ACTA_ORCHESTRATOR`, the packaged one, or `orchestrator` on the PATH. */
export function findBinary(given = process.env.ACTA_ORCHESTRATOR): Binary {
  if (given) {
    const path = basename(given) === given ? given : resolve(given);
    return { path, advice: `set ACTA_ORCHESTRATOR to the binary of release ${VERSION}, or unset it and ${INSTALL}` };
  }
  try {
    // The binary itself, because the package's command would run another Node.js process in between.
    const packaged = load("acta-orchestrator", [...ownFolders(), process.cwd()]) as { binaryPath(): string };
    return { path: packaged.binaryPath(), advice: INSTALL };
  } catch (error) {
    const advice = [error instanceof MissingPackage ? INSTALL : messageOf(error), OTHERWISE];
    if (process.env.NEXT_RUNTIME) advice.push(IN_NEXT);
    return { path: "orchestrator", advice: advice.join("; ") };
  }
}
