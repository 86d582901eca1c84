// Signals and deaths, of a private server and of the process that has started it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { connect, postgresDatabase } from "./databases.mjs";
import { application } from "./private.mjs";
import { eventually, test } from "./support.mjs";

const full = true;
const DIED = /the private server has died \(killed by SIGKILL\)/g;

/** Starts a worker with one job, whose handler goes on when it is told to. */
async function startJob(context, { options = {}, then = "" } = {}) {
  const app = application(context);
  const worker = app.run(`
    await queue.enqueue(null, { maxAttempts: 1 });
    const handle = async (job) => {
      console.log("started");
      await told();
      ${then}
      return job.step("save", () => "saved");
    };
    await client.worker(queue, ${JSON.stringify(options)}).handle(handle).run({ untilIdle: true });`);
  await worker.prints("started");
  const [{ pid }] = app.servers();
  const job = async () => (await app.jobs()).map(({ status, attempts }) => [status, attempts]);
  return { ...app, worker, pid, job };
}

for (const [name, signal, targets] of [
  ["Ctrl+C", "SIGINT", (parent) => [-parent]],
  ["SIGTERM to the group", "SIGTERM", (parent) => [-parent]],
  ["SIGTERM to both processes", "SIGTERM", (parent, child) => [child, parent]],
]) {
  test(`a job is settled after ${name}`, { full: name !== "SIGTERM to both processes" }, async (context) => {
    const { worker, pid, job, isOver } = await startJob(context);
    for (const target of targets(worker.child.pid, pid)) process.kill(target, signal);
    worker.tell();
    assert.deepEqual([await worker.ended, worker.stderr, await job()], [[0, null], "", [["succeeded", 1]]]);
    await isOver();
  });
}

test("no job is lost or added twice when the child is killed during enqueues", async (context) => {
  const { run, servers } = application(context);
  const script = run(`
    let [count, isTold] = [0, false];
    void told().then(() => (isTold = true));
    const add = async () => {
      while (!isTold) console.log("added", await queue.enqueue(count++).then(({ id }) => id));
    };
    await Promise.all([add(), add(), add()]);
    for await (const { id } of queue.find()) console.log("found", id);`);
  const added = () => script.stdout.match(/(?<=added ).*/g) ?? [];
  for (let kills = 1; kills <= 2; kills++) {
    await script.prints("added");
    process.kill(servers()[0].pid, "SIGKILL");
    await eventually(() => script.stderr.match(DIED)?.length === kills);
    const before = added().length;
    await eventually(() => added().length > before + 3);
  }
  script.tell();
  assert.deepEqual([await script.ended, script.stderr.match(DIED).length], [[0, null], 2]);
  assert.doesNotMatch(script.stderr, /orchestrator serve|127\.0\.0\.1/);
  assert.deepEqual(script.stdout.match(/(?<=found ).*/g).sort(), added().sort());
});

test("a job goes on when the child is killed", { full }, async (context) => {
  const { worker, pid, job } = await startJob(context);
  process.kill(pid, "SIGKILL");
  await eventually(() => worker.stderr.match(DIED));
  worker.tell();
  assert.deepEqual([await worker.ended, await job()], [[0, null], [["succeeded", 1]]]);
});

test("the report at an exit reaches the child's replacement", { full }, async (context) => {
  const { worker, pid, job } = await startJob(context, { then: "await client.job(job); process.exit(0);" });
  process.kill(pid, "SIGKILL");
  await eventually(() => worker.stderr.match(DIED));
  worker.tell();
  assert.deepEqual([await worker.ended, await job()], [[0, null], [["ready", 0]]]);
  assert.match(worker.stderr, /has given back/);
});

test("the job of a killed parent is ready again, without another worker", async (context) => {
  const { worker, job, isOver } = await startJob(context, { options: { lease: "1h" } });
  worker.child.kill("SIGKILL");
  await isOver();
  // A lost run is counted, but is free, so the job runs again although it has only one attempt.
  assert.deepEqual(await job(), [["ready", 1]]);
});

const HUNG = "logged: the private server has died (killed, because it had hung); the next request starts another";
/** The client's ticks come sooner, and each still counts for its usual time. */
const QUICK_TICKS = `
  import { createRequire } from "node:module";
  const timers = createRequire(process.cwd() + "/")("./dist/runtime/timers.js");
  let ticks = 0;
  timers.setInterval = (tick, ms) => setInterval(() => (ticks++, tick()), ms / 5);`;

/** A program that has used its child, and goes on with `source` once that is stopped. */
async function withStoppedChild(context, source) {
  const app = application(context);
  const script = app.run(`${QUICK_TICKS} await queue.enqueue(0); console.log("used"); await told(); ${source}`);
  await script.prints("used");
  const [{ pid }] = app.servers();
  process.kill(pid, "SIGSTOP");
  script.tell();
  return { ...app, script, pid };
}

test("a hung child is replaced, and the call that has waited for it applies once", async (context) => {
  const { script, jobs, isOver } = await withStoppedChild(context, "await queue.enqueue(1);");
  assert.deepEqual([await script.ended, (await jobs()).length], [[0, null], 2]);
  assert.ok(script.stderr.includes(HUNG), script.stderr);
  await isOver();
});

for (const [who, source] of Object.entries({
  "a worker": "await client.worker(queue).handle(() => {}).run({ untilIdle: true });",
  "an upload": 'await queue.enqueue(1, { attachments: [{ name: "a", data: Buffer.from("1") }] });',
  "impatient callers": "while (!(await client.schedules({ timeout: 300 }).catch(() => client.close())));",
})) {
  test(`a hung child is replaced for ${who}`, { full }, async (context) => {
    const { script } = await withStoppedChild(context, source);
    assert.deepEqual(await script.ended, [0, null], script.stderr);
    assert.ok(script.stderr.includes(HUNG), script.stderr);
  });
}

test("the time in which a client cannot run does not count against its child", { full }, async (context) => {
  const { script, pid } = await withStoppedChild(
    context,
    `const added = queue.enqueue(1);
    // The ping has been sent by then.
    for (const before = ticks; ticks < before + 14; ) await new Promise((resume) => setTimeout(resume, 5));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 14_000);
    for (const before = ticks; ticks < before + 2; ) await new Promise((resume) => setTimeout(resume, 5));
    console.log("unblocked");
    await added;`,
  );
  await script.prints("unblocked");
  process.kill(pid, "SIGCONT");
  assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
});

test("a child that answers its pings is kept, however long a call takes", { full }, async (context) => {
  const script = application(context).run(`${QUICK_TICKS}
    const stop = new AbortController();
    const result = client.result(await queue.enqueue(), { signal: stop.signal }).catch(() => undefined);
    while (ticks < 70) await new Promise((resume) => setTimeout(resume, 20));
    stop.abort();
    await result;`);
  assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
});

test("a child that hangs as it starts is replaced", { full }, async (context) => {
  const { run, folder, jobs } = application(context);
  const script = run(`${QUICK_TICKS}
    import { writeFileSync } from "node:fs";
    const lines = ["#!/bin/sh", '[ -e "$0.ran" ] || { : > "$0.ran"; kill -STOP $$; }', 'exec "$BINARY" "$@"'];
    writeFileSync("${folder}/slow", lines.join("\\n"), { mode: 0o755 });
    Object.assign(process.env, { BINARY: process.env.ACTA_ORCHESTRATOR, ACTA_ORCHESTRATOR: "${folder}/slow" });
    await queue.enqueue();`);
  assert.deepEqual([await script.ended, (await jobs()).length], [[0, null], 1]);
  assert.match(script.stderr, /did not start: killed, because it had hung/);
});

test("once its last client is closed, the database can be dropped, and the child serves the next", async (context) => {
  const url = await postgresDatabase(context);
  const name = new URL(url).pathname.slice(1);
  const admin = await connect(context, process.env.ACTA_TEST_POSTGRES);
  const { run, servers } = application(context, url);
  const script = run(`
    import { subscribe } from "node:diagnostics_channel";
    const sockets = [];
    subscribe("net.client.socket", ({ socket }) => sockets.push(socket));
    const other = new Client();
    await Promise.all([queue.enqueue(), other.schedules()]);
    other.close();
    other.close();
    console.log("open:", !sockets[0].destroyed);
    await client.worker(queue).handle(() => {}).run({ untilIdle: true });
    const last = queue.enqueue();
    client.close();
    await last;
    console.log("closed");
    await told();
    console.log("found:", (await Array.fromAsync(other.queue("plain/work").find())).length);
    await once(process.stdin.ref(), "data");`);
  await script.prints("closed");
  const before = servers();
  // Like a drop, it fails after 5 s if the database has a session. An idle one would last for 10 s.
  await admin.query(`ALTER DATABASE ${name} RENAME TO ${name}_unused`);
  await admin.query(`ALTER DATABASE ${name}_unused RENAME TO ${name}`);
  script.tell();
  await script.prints("found");
  assert.deepEqual([script.stdout, script.stderr, servers()], ["open: true\nclosed\nfound: 2\n", "", before]);
});

/** A program that runs `source` in a worker thread, which has its own `queue`. */
const inThread = (source) => `
  import { Worker } from "node:worker_threads";
  const thread = new Worker(
    \`import { parentPort } from "node:worker_threads";
    import { Client } from "acta-client";
    const queue = new Client({ logger: { warn: console.log } }).queue("plain/work");
    ${source}\`,
    { eval: true },
  );`;

for (const [ending, source, end] of [
  ["ends", "", 'await once(thread, "exit");'],
  [
    "is terminated",
    "parentPort.postMessage(0); setInterval(() => {}, 1000);",
    'await once(thread, "message"); await thread.terminate();',
  ],
]) {
  test(`a worker thread that ${ending} leaves no process, and no zombie`, async (context) => {
    const { run, processes, jobs } = application(context);
    const script = run(`${inThread(`await queue.enqueue(); ${source}`)} ${end} console.log("ended"); await told();`);
    await script.prints("ended");
    await eventually(() => processes().length === 1);
    const { pid } = script.child;
    assert.deepEqual([readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"), (await jobs()).length], ["", 1]);
  });
}

test("a worker thread replaces a child that dies or hangs, and names a missing binary", { full }, async (context) => {
  const { run, servers } = application(context);
  const script = run(`${inThread(`${QUICK_TICKS}
    const binary = process.env.ACTA_ORCHESTRATOR;
    process.env.ACTA_ORCHESTRATOR = "/absent/orchestrator";
    await queue.enqueue().catch((error) => console.log(String(error)));
    process.env.ACTA_ORCHESTRATOR = binary;
    parentPort.on("message", (n) => queue.enqueue().then(() => console.log("added", n)));`)}
    let count = 0;
    process.stdin.on("data", () => thread.postMessage(++count));`);
  for (const [index, signal] of ["SIGKILL", "SIGSTOP", "SIGCONT"].entries()) {
    script.tell();
    await script.prints(`added ${index + 1}`);
    process.kill(servers()[0].pid, signal);
  }
  assert.match(
    script.stdout,
    /^ActaError: .*absent.*; set ACTA_ORCHESTRATOR[^]*killed by signal 9[^]*because it had hung/,
  );
});

const SERVERS = {
  "private server": "await queue.enqueue();",
  "test server": 'await (await import("acta-client/testing")).startServer({ root: process.env.ROOT });',
};

for (const [server, start] of Object.entries(SERVERS)) {
  for (const [ending, source, ended] of [
    ["a normal end", "", [0, null]],
    ["process.exit", "process.exit(3);", [3, null]],
    ["an uncaught error", "throw new Error();", [1, null]],
    ["SIGTERM", 'setInterval(() => process.kill(process.pid, "SIGTERM"));', [null, "SIGTERM"]],
    ["SIGKILL", 'process.kill(process.pid, "SIGKILL");', [null, "SIGKILL"]],
  ]) {
    test(`no ${server} is left after ${ending}`, { full: ending !== "SIGKILL" }, async (context) => {
      const { run, folder, servers, isOver } = application(context);
      const script = run(`${start} console.log("started"); await told(); ${source}`, { ROOT: folder });
      await script.prints("started");
      assert.equal(servers().length, 1);
      script.tell();
      assert.deepEqual(await script.ended, ended);
      await isOver();
    });
  }
}
