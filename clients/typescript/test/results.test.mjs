// `result` and `follow`.

import assert from "node:assert/strict";
import { JobFailedError } from "acta-client";
import { startProxy } from "./proxy.mjs";
import { all, eventually, fakeClientTimeouts, fixture, orchestrator, sharedServer, start, test } from "./support.mjs";

const server = await sharedServer();

test("result waits on the server, for longer than a silent connection gets", async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const waiting = fixture(proxy);
  fakeClientTimeouts(context);
  const result = waiting.client.result(added);
  while (proxy.requests.length < 2) await client.job(added);
  context.mock.timers.tick(25_000);
  await drain(() => 7);
  assert.deepEqual([await result, waiting.warnings], [7, []]);
  // The first read, and one for each change that it saw: the claim and the success.
  assert.ok(proxy.requests.length <= 3, `it made ${proxy.requests.length} requests`);
  assert.match(proxy.requests[1].url, /\?wait=\w+&seen=./);
});

test("result outlasts a server with too many waiting", async (context) => {
  const { queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const proxy = await startProxy(context, server, () => (proxy.requests.length === 2 ? 429 : undefined));
  const { client, warnings } = fixture(proxy);
  const result = client.result(added);
  await eventually(() => proxy.requests.length === 3);
  await drain(() => 7);
  assert.equal(await result, 7);
  assert.match(warnings.join(), /HTTP 429.*retrying/);
});

test("result names the job's status at its timeout", async (context) => {
  const added = await fixture(server).queue.enqueue();
  const slow = await startProxy(context, server);
  const impatient = fixture(slow).client;
  fakeClientTimeouts(context);
  const timedOut = impatient.result(added, { timeout: "5s" });
  while (slow.requests.length < 2) await new Promise(setImmediate);
  context.mock.timers.tick(5000);
  await assert.rejects(timedOut, { name: "TimeoutError", message: /is still (ready|pending|queued)/ });
});

test("follow yields each change, and ends with the job", async (context) => {
  const { queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const proxy = await startProxy(context, server);
  const { client } = fixture(proxy);
  const seen = [];
  const following = (async () => {
    for await (const { state, progress } of client.follow(added))
      seen.push(progress && state !== "succeeded" ? progress : state);
  })();
  const shown = (what) => eventually(() => seen.at(-1) === what);
  await shown("ready");
  const result = client.result(added);
  await drain(async (job) => {
    await shown("claimed");
    for (const text of ["half", "most"]) await job.progress(text).then(() => shown(text));
    return 7;
  });
  await following;
  assert.deepEqual([seen, await result], [["ready", "claimed", "half", "most", "succeeded"], 7]);
});

test("follow outlasts the client's timeout, ends at its own or at a signal, and yields a finished job once", async (context) => {
  const { client, queue } = fixture(server);
  const added = await queue.enqueue();
  const stop = new AbortController();
  const [patient, timed, aborted] = [{}, { timeout: "1s" }, { signal: stop.signal }].map((options) =>
    fixture(server, { timeout: "1s" }).client.follow(added, options),
  );
  fakeClientTimeouts(context);
  for (const changes of [patient, timed, aborted]) await changes.next();
  const endings = [assert.rejects(timed.next(), { name: "TimeoutError" }), assert.rejects(aborted.next(), /enough/)];
  const change = patient.next();
  context.mock.timers.tick(2000);
  stop.abort(new Error("enough"));
  await Promise.all(endings);
  await client.cancel(added);
  assert.equal((await change).value.state, "cancelled");
  assert.equal((await all(client.follow(added))).length, 1);
  await assert.rejects(client.result(added), JobFailedError);
  await assert.rejects(all(client.follow("absent")), { code: "not-found" });
});

test("a token that may add and follow gets the results of its own jobs only", async (context) => {
  const own = await start();
  context.after(own.stop);
  const queue = "jobs/reports";
  const foreign = await own.client.queue(queue).enqueue(1);
  const holder = async (name, ...rights) => {
    const grants = rights.flatMap((right) => ["--grant", `${right}=${queue}`]);
    const token = await orchestrator(own, "tokens", "create", name, ...grants);
    return fixture(own, { queue, token });
  };
  const [web, worker] = [await holder("web", "add", "follow"), await holder("worker", "consume")];
  const added = await web.queue.enqueue(2);
  const result = web.client.result(added);
  await worker.drain(({ payload }) => payload * 2);
  assert.deepEqual([await result, (await all(web.client.follow(added)))[0].output], [4, 4]);
  await assert.rejects(web.client.result(foreign), { name: "ApiError" });
});
