import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { Client, TimeoutError, UnavailableError } from "acta-client";
import { first, listen, startProxy } from "./proxy.mjs";
import { all, execute, fixture, orchestrator, program, sharedServer, start, test } from "./support.mjs";

const server = await sharedServer();

const STALLING = {
  "never answers": () => net.createServer(),
  "drips bytes": () =>
    http.createServer((_, response) => {
      response.writeHead(200, { "content-type": "application/json" });
      const timer = setInterval(() => response.write(" "), 10);
      response.on("close", () => clearInterval(timer));
    }),
  "asks for a retry in an hour": () =>
    http.createServer((_, response) => response.writeHead(503, { "retry-after": "3600" }).end()),
};

for (const [behaviour, create] of Object.entries(STALLING)) {
  test(`every call ends at its timeout or signal if the server ${behaviour}`, async (context) => {
    const { client, queue } = fixture({ url: await listen(context, create()) }, { timeout: Infinity });
    const calls = [
      (options) => queue.enqueue(1, options),
      (options) => queue.enqueueMany([{}], options),
      (options) => queue.schedule("s", { schedule: "@daily", ...options }),
      (options) => queue.unschedule("s", options),
      (options) => all(queue.find(options)),
      (options) => all(client.dependencies("id", options)),
      (options) => client.signal("id", "go", 1, options),
      (options) => client.schedules(options),
      ...["job", "result", "logs", "graph", "childCounts"].map((name) => (options) => client[name]("id", options)),
    ];
    // Timers fire in order, so this one is later than the calls' own on any machine.
    const outcomes = Promise.all(calls.map((call) => call({ timeout: 200 }).catch((error) => error)));
    const errors = await Promise.race([outcomes, new Promise((resolve) => setTimeout(resolve, 400, []))]);
    assert.equal(errors.filter((error) => error instanceof TimeoutError).length, calls.length);

    const signal = AbortSignal.timeout(50);
    await Promise.all(calls.map((call) => assert.rejects(call({ signal }), (error) => error === signal.reason)));
    await assert.rejects(client.cancel("id", { signal }), (error) => error === signal.reason);
  });
}

test("a lost response adds nothing twice, under a sub-path", async (context) => {
  const proxy = await startProxy(context, server, first("lose", "items", "signal"), "/acta");
  const { client, queue } = fixture({ url: `${proxy.url}/` });
  const job = await queue.enqueue();
  await client.signal(job, "go");
  for (const route of ["items", "signal"]) {
    const [one, two] = proxy.sent(route).map(({ headers }) => headers["idempotency-key"]);
    assert.ok(one && one === two);
  }
  assert.equal((await all(queue.find())).length, 1);
});

test("an action without an idempotency key is not repeated", async (context) => {
  const proxy = await startProxy(context, server, first("lose", "cancel"));
  const { client, queue } = fixture(proxy);
  await assert.rejects(client.cancel(await queue.enqueue()), UnavailableError);
  assert.equal(proxy.sent("cancel").length, 1);
});

test("a kept-alive socket that the server has closed is no error", async (context) => {
  const used = new WeakSet();
  const proxy = await startProxy(context, server, ({ socket }) => (used.has(socket) ? "drop" : void used.add(socket)));
  const { client, queue, warnings } = fixture(proxy);
  const job = await queue.enqueue();
  await client.job(job);
  await client.cancel(job);
  await client.restart(job);
  assert.deepEqual([proxy.requests.length, warnings], [5, []]);
});

test("the token appears nowhere", async (context) => {
  const token = "acta_secret_0123456789";
  const echoes = [
    net.createServer((socket) => socket.pipe(socket)),
    http.createServer(({ headers }, response) => {
      response
        .writeHead(401, { "content-type": "application/problem+json" })
        .end(JSON.stringify({ detail: headers.authorization }));
    }),
  ];
  const seen = [];
  for (const echo of echoes) {
    const { client, queue, worker, warnings } = fixture({ url: await listen(context, echo) }, { token });
    const pending = Promise.allSettled([client.cancel("id"), queue.enqueue(1, { timeout: 300 })]);
    seen.push(
      inspect(client, { depth: null, showHidden: true }),
      await pending,
      client,
      queue,
      worker(() => 1),
      warnings,
    );
  }
  const invalid = [
    { url: token },
    { url: `u:${token}@host` },
    { url: `http://u:${token}@host` },
    { url: `http://[${token}` },
    { token: `${token}\nx` },
    token,
  ];
  for (const options of invalid)
    assert.throws(
      () => new Client(options),
      (error) => seen.push(error) > 0,
    );
  assert.doesNotMatch(inspect(seen, { depth: null, showHidden: true, maxStringLength: null }), /secret_0123/);
});

test("tokens with only the rights that they need", async (context) => {
  const closed = await start();
  context.after(closed.stop);
  const as = async (name, grant) => {
    const token = await orchestrator(closed, "tokens", "create", name, "--grant", `${grant}=plain/mail`);
    return fixture(closed, { token, queue: "plain/mail" });
  };
  const [producer, consumer] = [await as("producer", "add"), await as("consumer", "consume")];
  const job = await producer.queue.enqueue();
  await producer.queue.schedule("daily", { schedule: "@yearly" });
  await producer.queue.unschedule("daily");
  await assert.rejects(
    producer.drain(() => 1),
    { name: "ApiError", code: "forbidden" },
  );
  await consumer.drain(async (active) => active.step("one", () => 1));
  assert.equal(await consumer.client.result(job), 1);
});

test("a private CA can be trusted", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "acta-tls-"));
  context.after(() => rmSync(folder, { recursive: true }));
  const [certificate, key] = [join(folder, "server.pem"), join(folder, "server.key")];
  const request =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=acta-test -addext subjectAltName=IP:127.0.0.1";
  await execute("openssl", [...request.split(" "), "-out", certificate, "-keyout", key]);
  const secure = await start({ args: ["--tls-cert", certificate, "--tls-key", key] });
  context.after(secure.stop);
  await assert.rejects(fixture(secure).queue.enqueue(), /no trusted connection.*`ca`/);
  const { client, queue } = fixture(secure, { ca: readFileSync(certificate) });
  await client.cancel(await queue.enqueue());
});

test("an idle client lets the process end, and reads ACTA_URL", async (context) => {
  const source = `
    import { Client } from "acta-client";
    const client = new Client({ timeout: "1h" });
    const signal = new AbortController().signal;
    await Promise.all(Array.from({ length: 20 }, () => client.queue("idle").enqueue(1, { signal })));
    await client.worker("idle", { concurrency: 20 }).handle(() => 1).run({ untilIdle: true });
    setTimeout(() => process.exit(3), 3000).unref();`;
  const running = program(context, source, { ACTA_URL: server.url });
  assert.deepEqual([await running.ended, running.stderr], [[0, null], ""]);
});
