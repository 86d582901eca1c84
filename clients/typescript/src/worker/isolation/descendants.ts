// Finds the descendants that have left a child's process group, as Puppeteer's browser does. It needs Linux's /proc.

import { readdirSync, readFileSync } from "node:fs";

interface Process {
  pid: number;
  parent: number;
  group: number;
  startedAt: number;
}

/** An orphan is recognised by `marker`, the name of a variable that it has inherited. */
export function groupsOfDescendants(leader: number, marker: string): Set<number> {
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
  try {
    const pids = readdirSync("/proc").map(Number).filter(Number.isInteger);
    return pids.map(describe).filter(({ startedAt }) => startedAt >= own.startedAt);
  } catch {
    return [];
  }
}

function describe(pid: number): Process {
  const stat = read(pid, "stat");
  // The fields after the program's name, which may hold any character.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return { pid, parent: Number(fields[1]), group: Number(fields[2]), startedAt: Number(fields[19]) };
}

/** Empty if the process has ended, or belongs to another user. */
function read(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "latin1");
  } catch {
    return "";
  }
}
