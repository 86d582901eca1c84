// What isolation needs of a program. tests/clients has the scenarios that both clients play.

import assert from "node:assert/strict";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe } from "node:test";
import { fixture, node, numbered, PACKAGE, program, sharedServer, temporaryFolder, test } from "./support.mjs";

const server = await sharedServer();
const PROGRAM = "test/programs/isolated.mjs";

/** Writes a module with an isolated worker and this source, and runs the worker until it is idle. */
async function drain(context, source, { file = "worker.mjs", main = "", options, preload = "" } = {}) {
  const { client, queue } = fixture(server);
  const added = await queue.enqueue(2n ** 64n, { name: "work", ...options });
  const folder = temporaryFolder(context);
  const module = JSON.stringify(join(folder, file));
  symlinkSync(join(PACKAGE, "node_modules"), join(folder, "node_modules"));
  const prelude = `
    const { Client } = process.getBuiltinModule("module").createRequire(${JSON.stringify(PACKAGE)})("acta-client");
    const worker = new Client().worker("${queue.name}", { isolation: { module: ${module} } });
    globalThis.worker = worker.handle("work", ({ payload }) => payload + 1n);`;
  writeFileSync(join(folder, file), prelude + source);
  writeFileSync(join(folder, "preload.cjs"), preload);
  const running = program(context, `await import(${module}); ${main} await worker.run({ untilIdle: true });`, {
    ACTA_URL: server.url,
    NODE_OPTIONS: `--require ${JSON.stringify(join(folder, "preload.cjs"))}`,
  });
  const [code] = await running.ended;
  return { ...running, code, job: await client.job(added) };
}

// Each test starts several processes. All at once, they starve each other and the tests of other files.
describe("isolation", { concurrency: 3 }, () => {
  for (const [file, source] of [
    ["worker.mjs", "export default worker;"],
    ["worker.cjs", "Object.assign(exports, { worker });"],
  ]) {
    test(`a child finds the worker in ${file}`, async (context) => {
      const { code, job, stderr } = await drain(context, source, { file });
      assert.deepEqual([code, job.output, stderr], [0, 2n ** 64n + 1n, ""]);
    });
  }

  for (const [what, source, main, message] of [
    ["exports no worker", "", "", /it must export the worker of plain/],
    ["runs its worker", "export { worker }; await worker.run();", "", /call run\(\) in another one/],
    ["lacks a handler", "export { worker };", "worker.handle('late', () => 1);", /have these handlers.*late, work/],
    ["exits", "if (process.send) process.exit(7);", "", /could not load .*worker.mjs: exit code 7/],
  ]) {
    test(`a module that ${what} stops the worker before any claim`, async (context) => {
      const { code, job, stderr } = await drain(context, source, { main });
      assert.match(stderr, message);
      assert.deepEqual([code, job.attempts], [1, 0]);
    });
  }

  test("a child has named waits and patches", async (context) => {
    const source = `
      worker.handle("wait", async (job) => {
        const waits = [job.sleep(0, { step: "rest" }), job.waitForSignal("go", { step: "start", timeout: 0 })];
        await Promise.all([...waits, job.waitForChildren({ step: "family" })]);
        return job.patched("new");
      });
      export { worker };`;
    const { job, stderr } = await drain(context, source, { options: { name: "wait" } });
    assert.deepEqual([job.output, stderr], [true, ""]);
  });

  test("a handler can start threads and processes of its own", async (context) => {
    const source = `
      import { fork } from "node:child_process";
      import { once } from "node:events";
      import { Worker } from "node:worker_threads";
      const file = new URL("preload.cjs", import.meta.url);
      const exit = async (started) => (await once(started, "exit"))[0];
      worker.handle("start", async () => [await exit(new Worker(file)), await exit(fork(file)), process.execArgv]);
      export { worker };`;
    const { job, stderr } = await drain(context, source, { options: { name: "start" } });
    assert.deepEqual([job.output, stderr], [[0, 0, []], ""]);
  });

  test("a child sends its spans before it exits", async (context) => {
    const source = `
      import { BatchSpanProcessor, ConsoleSpanExporter } from "@opentelemetry/sdk-trace";
      import { registerTracing } from "${import.meta.resolve("./programs/register-tracing.mjs")}";
      registerTracing(new BatchSpanProcessor({ exporter: new ConsoleSpanExporter(), scheduledDelayMillis: 600_000 }));
      export { worker };`;
    const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
    const { stdout } = await drain(context, source, { options: { traceparent } });
    assert.match(stdout, /traceId: 'a{32}'[^]*name: 'process work'/);
  });

  test("no helper thread runs the application's preloaded modules", async (context) => {
    // It throws in a thread.
    const preload = "process.chdir('.');";
    const source = "export { worker }; await new Promise((resolve) => setTimeout(resolve, 500));";
    const { code, job, stderr } = await drain(context, source, { preload });
    assert.deepEqual([code, job.state, stderr], [0, "succeeded", ""]);
  });

  test("a child has several queues, middleware, batches, holds and on-failure handlers", async (context) => {
    const [{ client, queue, read }, other] = [fixture(server), fixture(server).queue];
    const rows = await queue.enqueueMany([
      ...numbered(3, { name: "crash", maxAttempts: 1 }),
      ...numbered(2, { name: "cancel" }),
    ]);
    const singles = await other.enqueueMany([{ name: "hold" }, { name: "decline", metadata: { tenant: "north" } }]);
    const running = node(context, [PROGRAM, queue.name, other.name], { ACTA_URL: server.url });
    assert.deepEqual(
      [await running.ended, running.stdout],
      [[0, null], "exit-code-3\nBusinessError\n"],
      running.stderr,
    );
    assert.deepEqual(
      (await read([...rows, ...singles])).map(({ output, state }) => output ?? state),
      ["failed", 1, 2, "cancelled", false, "scheduled", "failed"],
    );
    const [{ output }] = await server.assertEnqueued(client.queue(`${other.name}.on-failure`));
    assert.deepEqual(output, { output: "no", isInChild: true, tenant: "north" });
  });

  test("a batch that blocks its child is killed and split", { full: true }, async (context) => {
    // A machine that stalls for the whole timeout never starts the batch, and then gets a longer one.
    let running;
    for (let attemptTimeout = 2000; !running?.stdout.includes("blocking"); attemptTimeout *= 2) {
      const { queue } = fixture(server);
      // The second has the timeout, so that it cannot end the wait for the batch.
      const [added] = await queue.enqueueMany([
        { name: "spin", maxAttempts: 1 },
        { name: "spin", attemptTimeout },
      ]);
      running = node(context, [PROGRAM, queue.name], { ACTA_URL: server.url });
      assert.deepEqual([await running.ended, await server.client.result(added)], [[0, null], null]);
    }
    assert.match(running.stderr, /smaller ones: the attempt did not finish within its timeout/);
  });

  test("a program that is its own module cannot repeat an enqueue in each child", async (context) => {
    const { queue } = fixture(server);
    const running = node(context, [PROGRAM, queue.name], { ACTA_URL: server.url, ENQUEUES: "1" });
    assert.deepEqual(await running.ended, [1, null]);
    assert.match(running.stderr, /would repeat this enqueue/);
    await server.assertEnqueued(queue, { count: 1 });
  });

  test("its options are checked", () => {
    const { client, queue } = fixture(server);
    for (const [isolation, message] of [
      [true, /isolation must be an object/],
      [{ module: "./worker.js" }, /such as import.meta.url/],
      [{ module: import.meta.url, maxMemory: "1GB" }, /maxMemory must be an integer/],
    ]) {
      assert.throws(() => client.worker(queue, { isolation }), message);
    }
  });
});
