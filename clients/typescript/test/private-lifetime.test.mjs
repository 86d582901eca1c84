// Signals and deaths, of a private server and of the process that has started it.

import assert from "node:assert/strict";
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
