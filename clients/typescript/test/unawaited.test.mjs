// An error with which the worker ends a run may reach a branch that nothing awaits yet.

import assert from "node:assert/strict";
import { BINARY, fixture, node, program, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

async function drain(context, names, env, flags = []) {
  const { queue, read } = fixture(server);
  const added = await queue.enqueueMany(names.map((name) => ({ name, maxAttempts: 1 })));
  const args = [...flags, "test/programs/unawaited.mjs"];
  const running = node(context, args, { ACTA_URL: server.url, QUEUE: queue.name, ...env });
  const [code] = await running.ended;
  return { ...running, code, jobs: await read(added) };
}

const ENDINGS = {
  sleep: "scheduled",
  any: "scheduled",
  cleanup: "scheduled",
  caught: "scheduled",
  clash: "step-name-clash",
  late: "failed",
  cancel: "cancelled",
  lost: "succeeded",
};

for (const [what, env, flags] of [
  ["a worker", {}],
  ["an isolated handler", { ISOLATED: "1" }],
  ["a worker whose own listener exits", { LISTENER: "1" }],
  ["a worker in strict mode", {}, ["--unhandled-rejections=strict"]],
]) {
  test(`the end of a run in a branch that is not awaited yet does not end ${what}`, async (context) => {
    const { code, stdout, stderr, jobs } = await drain(context, Object.keys(ENDINGS), env, flags);
    assert.deepEqual([code, stdout, stderr], [0, "", ""]);
    assert.deepEqual(
      jobs.map(({ name, state, failure }) => (name === "clash" ? failure.code : state)),
      Object.values(ENDINGS),
    );
  });
}

for (const [mode, code, reports] of [
  ["throw", 1, 1],
  ["strict", 1, 1],
  ["warn", 0, 1],
  ["warn-with-error-code", 1, 1],
  ["none", 0, 0],
]) {
  test(`a branch's own error is an unhandled rejection in the mode ${mode}`, async (context) => {
    const ended = await drain(context, ["sleep", "own"], {}, [`--unhandled-rejections=${mode}`]);
    assert.deepEqual([ended.code, ended.stderr.split("Error: own").length - 1], [code, reports], ended.stderr);
  });
}

test("the application's listener hears a branch's own error", async (context) => {
  const { code, stdout } = await drain(context, ["sleep", "own"], { LISTENER: "1" });
  assert.deepEqual([code, stdout], [7, "heard own\n"]);
});

test("a clash that the test kit throws ends a script", async (context) => {
  const source = `
    import { startServer } from "acta-client/testing";
    const server = await startServer({ binary: process.env.BINARY });
    await server.client.queue("pay").enqueue();
    const pay = (job) => job.step("pay", () => 1);
    const worker = server.client.worker("pay").handle((job) => Promise.all([pay(job), pay(job)]));
    void server.runDue(worker).finally(() => server.stop());`;
  const running = program(context, source, { BINARY });
  assert.deepEqual(await running.ended, [1, null]);
  assert.match(running.stderr, /run a step named "pay"/);
});
