// How soon a worker and its process end, as when a saved file restarts them.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { describe } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { eventually, fixture, node, program, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

// A wrong end would come within this time.
const PAST_CHECKS_MS = 300;
// The client's clock stands still, so that the 5 seconds after a stop never pass.
const NEVER_LATE = `
  import { createRequire } from "node:module";
  createRequire(process.cwd() + "/")("./dist/runtime/timers.js").performance.now = () => 0;`;
const WEB_SERVER = `
  import { createServer } from "node:http";
  const web = createServer((_, response) => {
    console.log("asked");
    process.stdin.resume().on("end", () => response.end("answered"));
  });
  await once(web.listen(0, "127.0.0.1"), "listening");
  console.log("port", web.address().port);`;
const NOTE_POLLS = `
  import { subscribe } from "node:diagnostics_channel";
  subscribe("http.client.request.start", ({ request }) => request.path.endsWith("/claim") && console.log("polls"));`;
const STALL = "const stall = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);";
// Where a busy machine may take the processor away.
const STALLS = {
  "after run": { prelude: STALL, ending: "stall(200);" },
  "in every turn of its event loop": { prelude: `${STALL} setInterval(() => stall(60), 1).unref();` },
  "whenever it sets a timer": {
    prelude: `${STALL}
      import { createHook } from "node:async_hooks";
      createHook({ init: (_, type) => type === "Timeout" && queueMicrotask(() => stall(60)) }).enable();`,
  },
};

/** Starts a worker, and waits until it polls. */
async function startIdleWorker(context, { options = {}, prelude = "", ending = "" }) {
  const { queue } = fixture(server);
  const source = `
    import { once } from "node:events";
    import { Client } from "acta-client";
    ${prelude}
    ${NOTE_POLLS}
    await new Client().worker("${queue.name}", ${JSON.stringify(options)}).handle(() => {}).run();
    console.log("stopped");
    ${ending}`;
  const worker = program(context, source, { ACTA_URL: server.url });
  await eventually(() => worker.stdout.includes("polls"));
  return worker;
}

/** Stops the worker, and a little later ends the standard input, for which the program's own work waits. */
async function stopAndLinger(worker) {
  worker.child.kill("SIGTERM");
  await eventually(() => worker.stdout.includes("stopped"));
  await delay(PAST_CHECKS_MS);
  worker.child.stdin.end();
}

describe("the end of a process after a signal", { concurrency: true }, () => {
  test("an idle web server ends at once", async (context) => {
    const worker = await startIdleWorker(context, { prelude: NEVER_LATE + WEB_SERVER });
    worker.child.kill("SIGTERM");
    assert.deepEqual([await worker.ended, worker.stderr], [[null, "SIGTERM"], ""]);
    assert.match(worker.stdout, /stopped/);
  });

  test("a web server first answers an open request", { full: true }, async (context) => {
    const worker = await startIdleWorker(context, { prelude: NEVER_LATE + WEB_SERVER });
    const response = fetch(`http://127.0.0.1:${/port (\d+)/.exec(worker.stdout)[1]}`);
    await eventually(() => worker.stdout.includes("asked"));
    await stopAndLinger(worker);
    assert.equal(await (await response).text(), "answered");
    assert.deepEqual(await worker.ended, [null, "SIGTERM"]);
  });

  for (const [what, work] of [
    ["a timer", "const timer = setInterval(() => {}, 1000); const finish = () => clearInterval(timer);"],
    ["a connection", "const socket = connect(web.address().port, '127.0.0.1'); const finish = () => socket.destroy();"],
  ]) {
    test(`a web server with ${what} keeps its time`, async (context) => {
      const prelude = `${NEVER_LATE} ${WEB_SERVER}
        import { connect } from "node:net";
        ${work}
        process.stdin.resume().on("end", () => (console.log("finished"), finish()));`;
      const worker = await startIdleWorker(context, { prelude });
      await stopAndLinger(worker);
      assert.deepEqual(await worker.ended, [null, "SIGTERM"]);
      assert.match(worker.stdout, /finished/);
    });
  }

  for (const [how, prelude, work] of [
    ["begins work", "", 'once(process.stdin.resume(), "end")'],
    ["awaits earlier work", 'const earlier = once(process.stdin.resume(), "end");', "earlier"],
  ]) {
    test(`a web server that ${how} after its worker keeps its time`, { full: prelude !== "" }, async (context) => {
      const ending = `await ${work}; web.close();`;
      const worker = await startIdleWorker(context, { prelude: NEVER_LATE + WEB_SERVER + prelude, ending });
      await stopAndLinger(worker);
      assert.deepEqual(await worker.ended, [0, null]);
    });
  }

  for (const grace of ["1s", "none"]) {
    test(
      `a program with nothing else open ends with code 0, with a grace of ${grace}`,
      { full: true },
      async (context) => {
        const worker = await startIdleWorker(context, { options: { grace } });
        worker.child.kill("SIGTERM");
        assert.deepEqual([await worker.ended, worker.stderr], [[0, null], ""]);
      },
    );
  }

  for (const [when, stalls] of Object.entries(STALLS)) {
    test(`a program that stalls ${when} ends with code 0`, { full: when !== "after run" }, async (context) => {
      const worker = await startIdleWorker(context, { options: { grace: "none" }, ...stalls });
      worker.child.kill("SIGTERM");
      assert.deepEqual([await worker.ended, worker.stderr], [[0, null], ""]);
    });
  }

  test("a program whose earlier work ends by itself ends with code 0", { full: true }, async (context) => {
    const worker = await startIdleWorker(context, { prelude: `${NEVER_LATE} process.stdin.resume();` });
    await stopAndLinger(worker);
    assert.deepEqual(await worker.ended, [0, null]);
  });

  for (const isolation of [false, true]) {
    test(
      `grace: "none" gives a job back at once, ${isolation ? "with" : "without"} isolation`,
      { full: isolation },
      async (context) => {
        const { client, queue } = fixture(server);
        const job = await queue.enqueue();
        const env = { ACTA_URL: server.url, QUEUE: queue.name, ISOLATED: isolation ? "1" : "" };
        const worker = node(context, ["test/programs/endless.mjs"], env);
        await eventually(() => worker.stdout.includes("started"));
        worker.child.kill("SIGTERM");
        assert.deepEqual([await worker.ended, worker.stderr], [isolation ? [0, null] : [null, "SIGTERM"], ""]);
        const { state, attempts, raw } = await client.job(job);
        assert.deepEqual([state, attempts, raw.interruptions], ["ready", 0, { "shut-down": 1 }]);
      },
    );
  }
});

test("a program that is stopped while it looks for dead workers ends with code 0", { full: true }, async (context) => {
  const siblings = Array.from({ length: 20 }, () => fixture(server).worker(() => undefined));
  for (const sibling of siblings) void sibling.run();
  context.after(() => Promise.all(siblings.map((sibling) => sibling.stop())));
  const prelude = `${STALL}
    import net from "node:net";
    const { connect } = net;
    net.connect = (...all) => (console.log("probes"), stall(60), connect(...all));`;
  const worker = await startIdleWorker(context, { options: { grace: "none" }, prelude });
  await eventually(() => /polls.*probes/s.test(worker.stdout));
  worker.child.kill("SIGTERM");
  assert.deepEqual([await worker.ended, worker.stderr], [[0, null], ""]);
});

test("a stopping worker ends its long poll", async (context) => {
  const paths = [];
  const note = ({ request }) => paths.push([request.path, request.getHeader("acta-worker")]);
  subscribe("http.client.request.start", note);
  context.after(() => unsubscribe("http.client.request.start", note));
  const { worker, warnings } = fixture(server);
  const idle = worker(() => undefined);
  const running = idle.run();
  const [, id] = await eventually(() => paths.find(([path]) => path.endsWith("/claim")));
  await Promise.all([idle.stop(), running]);
  assert.deepEqual(
    [paths.filter(([path]) => path === "/workers/stopping"), warnings],
    [[["/workers/stopping", id]], []],
  );
});
