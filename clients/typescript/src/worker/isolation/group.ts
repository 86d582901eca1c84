// A child process with its descendants, which end together.

import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import { orElse } from "../../model/thrown.js";

interface Process {
  pid: number;
  parent: number;
  group: number;
  startedAt: number;
}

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

/**
 * Finds the descendants that have left a child's process group, as Puppeteer's browser does. It needs Linux's /proc. An
 * orphan is recognised by `marker`, the name of a variable that it has inherited.
 */
function groupsOfDescendants(leader: number, marker: string): Set<number> {
  const all = recentProcesses();
  const isMarked = ({ pid }: Process) => read(pid, "environ").includes(`${marker}=`);
  const family = new Set(all.filter((each) => each.group === leader || isMarked(each)));
  // A set's iterator visits what is added meanwhile.
  for (const { pid } of family) {
    for (const each of all) if (each.parent === pid) family.add(each);
  }
  // To `kill`, the groups 0 and 1 mean the caller's group and every process.
  return new Set(Array.from(family, ({ group }) => group).filter((group) => group > 1 && group !== leader));
}

/** The processes that are no older than this one. */
function recentProcesses(): Process[] {
  if (process.platform !== "linux") return [];
  const own = describe(process.pid);
  const pids = orElse(() => readdirSync("/proc").map(Number).filter(Number.isInteger), []);
  return pids.map(describe).filter(({ startedAt }) => startedAt >= own.startedAt);
}

function describe(pid: number): Process {
  const stat = read(pid, "stat");
  // The fields after the program's name, which may hold any character.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return { pid, parent: Number(fields[1]), group: Number(fields[2]), startedAt: Number(fields[19]) };
}

/** Empty if the process has ended, or belongs to another user. */
function read(pid: number, file: string): string {
  return orElse(() => readFileSync(`/proc/${pid}/${file}`, "latin1"), "");
}
