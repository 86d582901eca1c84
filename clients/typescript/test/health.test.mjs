// What the health probe needs in Node.js. tests/clients has the scenarios that both clients play.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { reservePort } from "../../../tests/support/ports.mjs";
import { checkAddress } from "../dist/worker/health/address.js";
import { Probe } from "../dist/worker/health/probe.js";
import { eventually, fixture, program, sharedServer, test } from "./support.mjs";

const server = await sharedServer();

test("a health address is HOST:PORT, with an IPv6 host in brackets", () => {
  assert.deepEqual(checkAddress("[::1]:8080"), { host: "::1", port: 8080 });
  const { client, queue } = fixture(server);
  for (const health of ["", "8080", ":8080", "host", "host:0", "host:65536", "::1:80", "[host]:80", 8080]) {
    assert.throws(() => client.worker(queue, { health }), /health must be HOST:PORT/);
  }
});

test("a blocked event loop fails the probe until it goes on", async (context) => {
  const port = await reservePort();
  const url = `http://127.0.0.1:${port}`;
  const probe = new Probe({ host: "127.0.0.1", port }, 1, () => 0, 1000);
  context.after(() => probe.close());
  await probe.listen({ warn: assert.fail });
  const ask = `
    let reply;
    while ((reply = await fetch("${url}")).ok) await new Promise((resolve) => setTimeout(resolve, 50));
    console.log(reply.status, await reply.text());`;
  const answer = execFileSync(process.execPath, ["--input-type=module", "--eval", ask], { timeout: 60_000 });
  assert.match(String(answer), /503.* The worker's event loop has made no progress for 1 seconds\.\n/);
  await eventually(async () => (await fetch(url)).ok);
});

test("a worker frees its health port for its next run, and may be stopped before it listens", async () => {
  const { client, queue, worker } = fixture(server);
  const health = `127.0.0.1:${await reservePort()}`;
  const probed = worker(async () => (await fetch(`http://${health}`)).text(), { health });
  await Promise.all([probed.run(), probed.stop()]);
  const added = await queue.enqueue();
  await probed.run({ untilIdle: true });
  assert.equal(await client.result(added), "ok\n");
});

test("the probe answers from the event loop if no thread can start", async (context) => {
  const { client, queue } = fixture(server);
  const health = `127.0.0.1:${await reservePort()}`;
  const added = await queue.enqueue();
  const source = `
    import threads from "node:worker_threads";
    import { Client } from "acta-client";
    threads.Worker = undefined;
    const worker = new Client().worker("${queue.name}", { health: "${health}" });
    await worker.handle(async () => (await fetch("http://${health}")).text()).run({ untilIdle: true });`;
  const running = program(context, source, { ACTA_URL: server.url });
  assert.deepEqual([await running.ended, await client.result(added)], [[0, null], "ok\n"]);
  assert.match(running.stderr, /the health probe will not answer while the event loop is blocked/);
});
