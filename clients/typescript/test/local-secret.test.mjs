// A client without a token finds the secret of its user's server, and gives it to nobody else.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import dns from "node:dns";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { text } from "node:stream/consumers";
import { served } from "./served.mjs";
import { eventually, fixture, node, test } from "./support.mjs";

const full = true;
const RESPONSES = "http.client.response.finish";

/** Plays another user's listener, and records each request's `Authorization`. */
async function takePort(context, port) {
  const seen = [];
  const server = http.createServer((request, response) => {
    seen.push(request.headers.authorization);
    response.writeHead(server.listening ? 404 : 401).end();
  });
  context.after(() => server.close().closeAllConnections());
  await once(server.listen(port, "127.0.0.1"), "listening");
  return { seen, server };
}

test("requests, files and actions need no token", async (context) => {
  const server = await served(context);
  assert.equal((await fetch(`${server.url}/schedules`)).status, 401);
  const { client, queue, drain } = fixture(server);
  const [job, cancelled] = await queue.enqueueMany([
    { attachments: [{ name: "a.txt", data: Buffer.from("file") }] },
    {},
  ]);
  await client.cancel(cancelled);
  await drain(async ({ attachments }) => text(attachments.stream("a.txt")));
  assert.equal(await client.result(job), "file");
  await assert.rejects(fixture(server, { token: "wrong" }).queue.enqueue(), { status: 401 });
});

test("localhost means the address that has the secret", async (context) => {
  const { port } = await served(context);
  const lookup = context.mock.method(dns, "lookup");
  await fixture({ url: `http://localhost:${port}` }).queue.enqueue();
  assert.equal(lookup.mock.callCount(), 0);
});

test("the listener that follows a killed server gets no secret, even once that is back", async (context) => {
  const server = await served(context);
  const { queue } = fixture(server);
  await queue.enqueue();
  await server.stop();
  const other = await takePort(context, server.port);
  await assert.rejects(queue.enqueue(), { status: 404 });
  // It gives up the port, and keeps the client's connection.
  net.Server.prototype.close.call(other.server);
  await server.start();
  await queue.enqueue();
  assert.deepEqual(other.seen, [undefined, undefined]);
});

test("a connection without the secret is replaced, and a lasting refusal says what to do", async (context) => {
  const server = await served(context);
  const files = server.signs.map((sign) => `${sign}.secret`);
  const secret = readFileSync(files[0]);
  for (const file of files) rmSync(file);
  const { client, queue } = fixture(server);
  await assert.rejects(queue.enqueue(), { status: 401, message: /token/ });
  await client.http.call({ method: "GET", path: "/healthz", answersInText: true }, {});
  for (const file of files) writeFileSync(file, secret);
  await client.cancel(await queue.enqueue());
});

test("a request that meets a server without its secret, as it stops, waits for the next", async (context) => {
  const server = await served(context);
  const { client, queue } = fixture(server);
  await queue.enqueue();
  client.close();
  await new Promise(setImmediate);
  for (const sign of server.signs) rmSync(sign);
  // The server stops at the moment at which its refusal arrives.
  const stop = () => server.stop().then(server.start);
  const restarted = new Promise((resolve) => {
    const onResponse = () => (unsubscribe(RESPONSES, onResponse), resolve(stop()));
    subscribe(RESPONSES, onResponse);
  });
  await Promise.all([queue.enqueue(), restarted]);
});

for (const signal of ["SIGKILL", "SIGTERM"]) {
  test(`a worker and a producer go on through a restart after ${signal}`, { full }, async (context) => {
    const server = await served(context);
    const { client, queue, worker } = fixture(server);
    const stopping = new AbortController();
    const running = worker((job) => job.payload).run({ signal: stopping.signal });
    let count = 0;
    let isDone = false;
    const produce = async () => {
      for (; !isDone; count++) assert.equal(await client.result(await queue.enqueue(count)), count);
    };
    const producing = produce();
    for (let restarts = 0; restarts < 3; restarts++) {
      await server.stop(signal);
      await server.start();
      const before = count;
      await Promise.race([running, producing, eventually(() => count > before + 1)]);
    }
    isDone = true;
    await producing;
    stopping.abort();
    await running;
  });
}

test("the standby thread and an isolated handler find the secret", { full }, async (context) => {
  const server = await served(context);
  const { queue, read } = fixture(server);
  const env = { ACTA_URL: server.url };
  const exiting = await queue.enqueue(null, { name: "exit" });
  const worker = node(context, ["test/programs/one-ledger.mjs", queue.name], env);
  await worker.ended;
  assert.match(worker.stderr, new RegExp(`has given back ${exiting.id}`));

  const other = fixture(server).queue;
  const stepping = await other.enqueue(null, { name: "step" });
  await node(context, ["test/programs/one-ledger.mjs", other.name, "isolated"], env).ended;
  assert.equal((await read([stepping]))[0].output, "saved");
});
