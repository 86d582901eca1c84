// After kill -9, the private server ends the programs that handlers have started, before it releases their jobs.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { application } from "./private.mjs";
import { eventually, test } from "./support.mjs";

// The sibling is in the worker's process group, and starts after the worker.
const LEADER = `
  import { spawn } from "node:child_process";
  const args = ["test/programs/subprocesses.mjs", ...process.env.ARGS.split(" ").filter(Boolean)];
  const worker = spawn(process.execPath, args, { stdio: ["ignore", "inherit", "inherit"] });
  console.log("worker", worker.pid);
  await told();
  console.log("sibling", spawn("/bin/sleep", ["100"], { stdio: "ignore" }).pid);`;

/** A zombie has no command line. */
function isAlive(pid) {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}

for (const [ARGS, options] of Object.entries({ "": {}, isolated: { full: true } })) {
  test(`the programs of a killed ${ARGS || "plain"} worker end, and bystanders live`, options, async (context) => {
    const pids = [];
    context.after(() => pids.filter(isAlive).forEach((pid) => process.kill(pid, "SIGKILL")));
    const { run, jobs, servers } = application(context);
    await run("await queue.enqueue();").ended;
    const leader = run(LEADER, { ARGS });
    const read = async (name) => {
      const value = JSON.parse(await eventually(() => leader.stdout.match(`${name} (.*)\n`)?.[1]));
      pids.push(...[value].flat());
      return value;
    };
    const [worker, earlier, started] = [await read("worker"), await read("earlier"), await read("started")];
    leader.tell();
    const sibling = await read("sibling");
    assert.ok(started.every(isAlive));
    for (const { pid } of servers()) assert.doesNotMatch(readFileSync(`/proc/${pid}/environ`, "utf8"), /WORKER_MARK/);

    process.kill(worker, "SIGKILL");
    await eventually(async () => (await jobs())[0].status === "ready");
    assert.deepEqual([started.filter(isAlive), [earlier, sibling].map(isAlive)], [[], [true, true]]);
  });
}
