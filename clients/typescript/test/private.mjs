// Programs that use a database URL, and the processes that they start.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { BINARY, eventually, execute, PACKAGE, temporaryFolder, unique } from "./support.mjs";

const PRELUDE = `
  import { once } from "node:events";
  import { Client } from "acta-client";
  const client = new Client({ logger: { warn: (line) => console.error("logged:", line) } });
  const queue = client.queue("plain/work");
  const told = () => once(process.stdin, "data").then(() => void process.stdin.unref());`;

/** Empty if the process has ended, or belongs to another user. */
function read(pid, file) {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "utf8");
  } catch {
    return "";
  }
}

/** A new SQLite ledger, unless `url` names another. A variable marks all the processes that descend from its programs. */
export function application(context, url) {
  const marker = unique("ACTA_TEST_");
  const processes = () =>
    readdirSync("/proc")
      .filter((pid) => /^\d+$/.test(pid) && read(pid, "environ").includes(`${marker}=`))
      .map((pid) => ({ pid: Number(pid), command: read(pid, "cmdline").replaceAll("\0", " ") }));
  const servers = () => processes().filter(({ command }) => command.startsWith(BINARY));
  const isOver = () => eventually(() => processes().length === 0);
  const started = [];
  context.after(() => (started.forEach((child) => child.kill("SIGKILL")), isOver()));
  const folder = temporaryFolder(context);
  const env = { ACTA_URL: url ?? `sqlite:${join(folder, "acta.db")}`, ACTA_ORCHESTRATOR: BINARY };

  /** The program leads a process group, as under a shell. `told()` resolves at the next `tell()`. */
  const start = (args, variables) => {
    const all = { ...process.env, NODE_TEST_CONTEXT: undefined, [marker]: "1", ...env, ...variables };
    const child = spawn(process.execPath, args, { cwd: PACKAGE, env: all, detached: true });
    started.push(child);
    const running = { child, stdout: "", stderr: "", ended: once(child, "close"), tell: () => child.stdin.write("\n") };
    for (const stream of ["stdout", "stderr"]) child[stream].on("data", (text) => (running[stream] += text));
    running.prints = (text) => eventually(() => running.stdout.includes(text));
    return running;
  };
  const run = (source, variables) =>
    start(["--expose-gc", "--input-type=module", "--eval", PRELUDE + source], variables);

  /** The command starts no server, and changes no job. */
  const jobs = async () => {
    const args = ["--json", "jobs", "list"];
    const { stdout } = await execute(BINARY, args, { cwd: folder, env: { ...process.env, ...env } });
    return stdout.split("\n").filter(Boolean).map(JSON.parse);
  };
  return { folder, url: env.ACTA_URL, start, run, processes, servers, isOver, jobs };
}
