// A child process with its descendants, which end together.

import { spawnSync } from "node:child_process";
import { constants } from "node:os";
import { startThread } from "../threads.js";

/** Whether a child leads a process group. On Windows, one that does not is killed with its parent by Node.js itself. */
export const IS_DETACHED = process.platform !== "win32";

export function killGroup(leader: number): void {
  try {
    if (IS_DETACHED) process.kill(-leader, "SIGKILL");
    else spawnSync("taskkill", ["/T", "/F", "/PID", String(leader)], { windowsHide: true });
  } catch {
    // It has no process left.
  }
}

/** In the child. It watches on a thread, because a handler may block the event loop. */
export function dieWithParent(): void {
  process.on("disconnect", () => killGroup(process.pid));
  if (!IS_DETACHED) return;
  const source = `setInterval(() => process.ppid === ${process.ppid} || process.kill(-process.pid, "SIGKILL"), 200)`;
  startThread(source, undefined, (error) => console.error("acta: cannot watch the parent process:", error));
}

/** In the words of `orchestrator worker`, so that such failures have the same codes. */
export function describeExit(code: number | null, signal: NodeJS.Signals | null): string {
  return signal ? `killed by signal ${constants.signals[signal]}` : `exit code ${code}`;
}
