import assert from "node:assert/strict";
import { describe } from "node:test";
import { eventually, fixture, program, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

/** Starts a worker whose handler ends when its standard input does. */
async function startWorker(context, { options = {}, prelude = "" } = {}) {
  const { client, queue } = fixture(server);
  const [running, prefetched] = await queue.enqueueMany([{}, {}]);
  const source = `
    import { once } from "node:events";
    import { Client } from "acta-client";
    ${prelude}
    const worker = new Client().worker("${queue.name}", { prefetch: 1, ...${JSON.stringify(options)} });
    await worker.handle(() => (console.log("started"), once(process.stdin.resume(), "end"))).run();
    console.log("stopped");`;
  const worker = program(context, source, { ACTA_URL: server.url });
  await eventually(() => worker.stdout.includes("started"));
  const stateOf = async (job) => (await client.job(job)).state;
  const signal = (name) => worker.child.kill(name) && eventually(async () => (await stateOf(prefetched)) === "ready");
  return { worker, signal, state: () => stateOf(running), job: () => client.job(running) };
}

describe("signals", { concurrency: true }, () => {
  for (const name of ["SIGINT", "SIGTERM"]) {
    test(`${name} lets the running job finish`, async (context) => {
      const { worker, signal, state } = await startWorker(context);
      await signal(name);
      worker.child.stdin.end();
      assert.deepEqual([await worker.ended, await state(), worker.stderr], [[0, null], "succeeded", ""]);
    });
  }

  test("a second signal ends the process", async (context) => {
    const { worker, signal } = await startWorker(context);
    await signal("SIGINT");
    await eventually(() => !worker.child.kill("SIGINT"));
    assert.deepEqual(await worker.ended, [null, "SIGINT"]);
  });

  test("a process that something else keeps alive still ends", async (context) => {
    const { worker, signal, state } = await startWorker(context, { prelude: "setInterval(() => {}, 1000);" });
    await signal("SIGTERM");
    worker.child.stdin.end();
    assert.deepEqual(
      [await worker.ended, await state(), worker.stdout],
      [[null, "SIGTERM"], "succeeded", "started\nstopped\n"],
    );
  });

  test("a handler that ignores its signal has its job given back, and ends with the process", async (context) => {
    const { worker, signal, job } = await startWorker(context, { options: { grace: 0 } });
    await signal("SIGTERM");
    assert.deepEqual([await worker.ended, worker.stdout, worker.stderr], [[null, "SIGTERM"], "started\nstopped\n", ""]);
    const { attempts, raw } = await job();
    assert.deepEqual([attempts, raw.interruptions], [0, { "shut-down": 1 }]);
  });

  test("handleSignals: false leaves signals alone", async (context) => {
    const { worker } = await startWorker(context, { options: { handleSignals: false } });
    worker.child.kill("SIGTERM");
    assert.deepEqual(await worker.ended, [null, "SIGTERM"]);
  });
});
