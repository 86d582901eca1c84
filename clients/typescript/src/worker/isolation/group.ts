// A child process with its descendants, which end together.

import { spawnSync } from "node:child_process";
import { constants } from "node:os";
import { groupsOfDescendants } from "./descendants.js";

/** Whether a child leads a process group. On Windows it does not, so that Node.js kills it with its parent. */
export const IS_DETACHED = process.platform !== "win32";

/** The leader's group is last, because the caller may be in it. */
export function killFamily(leader: number, marker: string): void {
  for (const group of groupsOfDescendants(leader, marker)) killGroup(group);
  killGroup(leader);
}

function killGroup(leader: number): void {
  try {
    if (IS_DETACHED) process.kill(-leader, "SIGKILL");
    else spawnSync("taskkill", ["/T", "/F", "/PID", String(leader)], { windowsHide: true });
  } catch {
    // It has no process left.
  }
}

/** In the words of `orchestrator worker`, so that such failures have the same codes. */
export function describeExit(code: number | null, signal: NodeJS.Signals | null): string {
  return signal ? `killed by signal ${constants.signals[signal]}` : `exit code ${code}`;
}
