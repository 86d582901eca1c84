// Concurrent enqueues that share a request.

import assert from "node:assert/strict";
import net from "node:net";
import { setImmediate as turn } from "node:timers/promises";
import { trace } from "@opentelemetry/api";
import { registerTracing } from "./programs/register-tracing.mjs";
import { listen, startProxy } from "./proxy.mjs";
import { all, api, eventually, fixture, gate, restartableServer, sharedServer, test } from "./support.mjs";

const server = await sharedServer();
registerTracing();

const NUMBERS = { schema: { type: "number" } };
const GENERATED_KEY = /^acta-[0-9a-f]{12}-[0-9a-f]{20}$/;
const isShared = ({ body }) => body?.items?.length > 1;
const outcomes = async (calls) => (await Promise.allSettled(calls)).map(({ reason }) => reason?.name ?? "added");

/** Enqueues in one turn of the event loop, so the first goes alone and the others wait for it. */
const burst = (queue, payloads, options = () => ({})) => payloads.map((each) => queue.enqueue(each, options(each)));

/** A client that has shared a request. `faults` are for the shared requests that follow, in turn. */
async function prepared(context, { settings = {}, faults = [], ...options } = {}) {
  const direct = fixture(server);
  await api(server, "PUT", `/queues/${direct.queue.name}`, settings);
  let disturb = () => undefined;
  const proxy = await startProxy(context, server, (request) => disturb(request));
  const given = fixture(proxy, { queue: direct.queue.name, ...options });
  await eventually(async () => {
    await Promise.all(burst(given.queue, [-1, -1, -1]));
    return proxy.requests.some(isShared);
  });
  await turn();
  proxy.requests.length = 0;
  disturb = (request) => (isShared(request) ? faults.shift()?.(request) : undefined);
  const payloads = async () => (await all(direct.queue.find())).map(({ payload }) => payload).filter((n) => n >= 0);
  return {
    ...given,
    proxy,
    sent: () => proxy.sent("items").map(({ body }) => body.items.map(({ payload }) => payload)),
    inOrder: async () => (await payloads()).reverse(),
    stored: async () => (await payloads()).sort(),
  };
}

test("a lone caller makes one request for each job, and no other", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue } = fixture(proxy);
  for (const payload of [0, 1, 2]) await queue.enqueue(payload);
  assert.deepEqual(
    proxy.requests.map(({ route }) => route),
    Array(3).fill("items"),
  );
});

test("a generated key has the time of its request", async (context) => {
  const { queue, proxy, sent } = await prepared(context);
  const before = Date.now();
  await Promise.all(burst(queue, [0, 1, 2]));
  assert.deepEqual(sent().sort(), [[0], [1, 2]]);
  for (const { headers } of proxy.sent("items")) {
    assert.match(headers["idempotency-key"], GENERATED_KEY);
    const time = parseInt(headers["idempotency-key"].split("-")[1], 16);
    assert.ok(before <= time && time <= Date.now());
  }
});

test("generated keys keep their form and differ under a frozen clock", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue } = fixture(proxy);
  const clock = context.mock.method(Date, "now");
  for (const now of [0, 0, -1, 1.5, 8.64e15, NaN]) {
    clock.mock.mockImplementation(() => now);
    await queue.enqueue();
  }
  clock.mock.restore();
  const keys = new Set(proxy.sent("items").map(({ headers }) => headers["idempotency-key"]));
  assert.equal(keys.size, 6);
  for (const key of keys) assert.match(key, GENERATED_KEY);
});

test("each caller of a shared request has its own result, trace and middleware", async (context) => {
  const tag = (call, next) => ((call.items[0].metadata.tag = String(call.items[0].payload)), next());
  const { queue, sent, read } = await prepared(context, { middleware: [{ enqueue: tag }] });
  const spans = [];
  const traced = (payload) =>
    trace.getTracer("test").startActiveSpan("request", (span) => {
      spans[payload] = span.spanContext().spanId;
      return queue.enqueue(payload);
    });
  const jobs = await read(await Promise.all([traced(0), traced(1), queue.enqueue(2), traced(3)]));
  assert.deepEqual(sent().sort(), [[0], [1, 2, 3]]);
  assert.deepEqual(
    jobs.map(({ payload, metadata, raw }) => [payload, metadata.tag, raw.traceparent?.split("-")[2]]),
    [0, 1, 2, 3].map((n) => [n, String(n), spans[n]]),
  );
});

test("a request is bounded by its number of jobs and by their size", async (context) => {
  const { queue, sent } = await prepared(context);
  await Promise.all(burst(queue, Array(151).fill(1)));
  await turn();
  await Promise.all(burst(queue, Array(4).fill("x".repeat(100_000))));
  assert.deepEqual(
    sent()
      .map(({ length }) => length)
      .sort((a, b) => a - b),
    [1, 1, 1, 2, 50, 100],
  );
});

test("an invalid job fails only its caller, and its lane keeps its order", async (context) => {
  const { queue, inOrder } = await prepared(context, { settings: NUMBERS });
  const calls = burst(queue, [0, 1, "two", 3, 4], () => ({ lane: "a" }));
  assert.deepEqual(await outcomes(calls), ["added", "added", "ApiError", "added", "added"]);
  await assert.rejects(calls[2], { field: /^items\[0\]/ });
  assert.deepEqual(
    (await inOrder()).filter((n) => n > 0),
    [1, 3, 4],
  );
});

test("calls go alone if sharing could change their results", async (context) => {
  const { queue, proxy } = await prepared(context);
  const earlier = await queue.enqueue();
  for (const options of [
    (n) => ({ idempotencyKey: `k${n}` }),
    (n) => ({ lane: `lane${n}` }),
    (n) => ({ dedupKey: `k${n}`, onDuplicate: "replace" }),
    () => ({ dedupKey: "same" }),
    () => ({ key: "same" }),
    () => ({ ref: "same" }),
    () => ({ after: earlier }),
    () => ({ attachments: [{ name: "a.txt", data: Buffer.from("a") }] }),
  ]) {
    await Promise.all(burst(queue, [0, 1, 2], options));
    assert.ok(!proxy.requests.some(isShared), String(options));
  }
});

test("a cap on the backlog holds from the moment that it is set", async (context) => {
  const { queue, proxy } = await prepared(context);
  await api(server, "PUT", `/queues/${queue.name}`, { maxBacklog: (await all(queue.find())).length + 3 });
  const results = await outcomes(burst(queue, [0, 1, 2, 3, 4]));
  assert.deepEqual(results.sort(), ["QueueFullError", "QueueFullError", "added", "added", "added"]);
  assert.equal(proxy.requests.filter(isShared).length, 1);
});

test("a busy client shares again once the cap is gone", async (context) => {
  const { queue, proxy } = await prepared(context);
  await api(server, "PUT", `/queues/${queue.name}`, { maxBacklog: 1_000_000 });
  let isBusy = true;
  const callers = Array.from({ length: 8 }, async () => {
    while (isBusy) await queue.enqueue(0);
  });
  await eventually(() => proxy.requests.some((request) => isShared(request) && request.applied));
  await api(server, "PUT", `/queues/${queue.name}`, {});
  proxy.requests.length = 0;
  await eventually(() => proxy.requests.filter(isShared).length > 1).finally(() => (isBusy = false));
  await Promise.all(callers);
});

test("a new cap does not refuse the repeat of a shared request", async (context) => {
  const setCap = async () => void (await api(server, "PUT", `/queues/${queue.name}`, { maxBacklog: 1 }));
  const { queue, proxy, stored } = await prepared(context, { faults: [() => "lose", setCap] });
  assert.deepEqual(await outcomes(burst(queue, [0, 1, 2])), Array(3).fill("added"));
  assert.deepEqual([await stored(), proxy.requests.filter(isShared).length], [[0, 1, 2], 2]);
});

test("a client that may only add shares requests too", async (context) => {
  const proxy = await startProxy(context, server, ({ method }) => (method === "GET" ? 403 : undefined));
  await Promise.all(burst(fixture(proxy).queue, [0, 1, 2]));
  assert.ok(proxy.requests.some(isShared));
});

test("a slow request does not hold up later calls", async (context) => {
  const release = gate();
  const { queue, proxy } = await prepared(context, { faults: [() => release.opened] });
  const slow = burst(queue, [0, 1, 2]);
  await eventually(() => proxy.requests.some(isShared));
  await queue.enqueue(3);
  release.open();
  await Promise.all(slow);
});

test("an abort ends one call, whose job is not sent if it was still waiting", async (context) => {
  const controllers = [0, 1, 2, 3].map(() => new AbortController());
  const { queue, stored } = await prepared(context, { faults: [() => controllers[2].abort()] });
  const calls = burst(queue, [0, 1, 2, 3], (n) => ({ signal: controllers[n].signal }));
  controllers[1].abort();
  assert.deepEqual(await outcomes(calls), ["added", "AbortError", "AbortError", "added"]);
  assert.deepEqual(await stored(), [0, 2, 3]);
});

test("a caller that leaves while the server is down has no job added later", async (context) => {
  const own = await restartableServer(context);
  const { queue, warnings, client } = fixture(own);
  await Promise.all(burst(queue, [-1, -1, -1]));
  await own.stop();
  client.close();
  const calls = burst(queue, [0, 1, 2], (n) => (n === 1 ? { timeout: 200 } : {}));
  await assert.rejects(calls[1], { name: "TimeoutError" });
  await eventually(() => warnings.length > 0);
  await own.start();
  await Promise.all([calls[0], calls[2]]);
  assert.ok((await all(queue.find())).every(({ payload }) => payload !== 1));
});

for (const fault of ["lose", "drop", 503, 500]) {
  test(`each job is added once after the fault ${fault}`, async (context) => {
    const { queue, read, stored } = await prepared(context, { faults: [() => fault] });
    const jobs = await read(await Promise.all(burst(queue, [0, 1, 2, 3])));
    assert.deepEqual([jobs.map(({ payload }) => payload), await stored()], Array(2).fill([0, 1, 2, 3]));
  });
}

test("if a request was lost and its repeat is refused, the valid jobs are added once", async (context) => {
  const { queue, stored } = await prepared(context, { settings: NUMBERS, faults: [() => "drop"] });
  assert.deepEqual(await outcomes(burst(queue, [0, "one", 2, 3])), ["added", "ApiError", "added", "added"]);
  assert.deepEqual(await stored(), [0, 2, 3]);
});

test("if a reply was lost and the repeat is refused, no job is added again", async (context) => {
  const { queue, stored } = await prepared(context, { faults: [() => "lose", () => 413] });
  assert.deepEqual(await outcomes(burst(queue, [0, 1, 2])), ["added", "UnavailableError", "UnavailableError"]);
  assert.deepEqual(await stored(), [0, 1, 2]);
});

test("a try that arrives after its request was split adds nothing", async (context) => {
  const { queue, proxy, stored } = await prepared(context, { faults: [() => "drop", () => 413] });
  await Promise.all(burst(queue, [0, 1, 2, 3]));
  const { url, headers, body } = proxy.requests.find(isShared);
  const late = await fetch(server.url + url, {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": headers["idempotency-key"] },
    body: JSON.stringify(body),
  });
  assert.deepEqual([late.status, await stored()], [409, [0, 1, 2, 3]]);
});

test("the first failed try of a shared request is logged", async (context) => {
  // The call ahead keeps the only connection, and the shared request cannot open another.
  const listener = net.createServer(() => listener.close());
  const { queue, warnings } = fixture({ url: await listen(context, listener) });
  const stop = new AbortController();
  const calls = outcomes(burst(queue, [0, 1, 2], () => ({ signal: stop.signal })));
  // One warning is the shared request's, and one is for the requests that replace it.
  await eventually(() => warnings.length >= 2);
  stop.abort();
  await calls;
  assert.match(warnings[0], /ECONN.*retrying/);
});

test("a job that breaks the server fails only its caller", async (context) => {
  const isBroken = ({ body }) => body?.items?.some(({ payload }) => payload === 1);
  const proxy = await startProxy(context, server, (request) => (isBroken(request) ? 500 : undefined));
  assert.deepEqual(await outcomes(burst(fixture(proxy).queue, [0, 1, 2, 3])), ["added", "ApiError", "added", "added"]);
});

test("a job with an oversized option fails only its caller", async (context) => {
  const { queue, stored } = await prepared(context);
  const calls = burst(queue, [0, 1, 2, 3], (n) => (n === 2 ? { key: "x".repeat(100_000) } : {}));
  assert.deepEqual(
    (await outcomes(calls)).map((outcome) => outcome === "added"),
    [true, true, false, true],
  );
  assert.deepEqual(await stored(), [0, 1, 3]);
});

test("a caller's short timeout does not end the request that it shares", async (context) => {
  const release = gate();
  const { queue } = await prepared(context, { faults: [() => release.opened] });
  const calls = burst(queue, [0, 1, 2, 3], (n) => (n === 1 ? { timeout: 100 } : {}));
  await assert.rejects(calls[1], { name: "TimeoutError" });
  release.open();
  assert.deepEqual(await outcomes(calls), ["added", "TimeoutError", "added", "added"]);
});

test("a repeat that meets the locks of its first try gets the ids", async (context) => {
  const { queue, read, stored } = await prepared(context, { faults: [() => "lose", () => 409] });
  const jobs = await read(await Promise.all(burst(queue, [0, 1, 2])));
  assert.deepEqual([jobs.map(({ payload }) => payload), await stored()], Array(2).fill([0, 1, 2]));
});
