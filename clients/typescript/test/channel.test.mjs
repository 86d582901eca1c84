// The one connection on which a thread's calls reach its private server.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { AnswerReader } from "../dist/private-server/frames.js";
import { application } from "./private.mjs";
import { test } from "./support.mjs";

/** Gives a program `writes`, with the text of each write to each of its connections. */
const WATCH = `
  import { subscribe } from "node:diagnostics_channel";
  import { Socket } from "node:net";
  const writes = [];
  const owns = new WeakMap();
  subscribe("net.client.socket", ({ socket }) => writes.push(owns.set(socket, []).get(socket)));
  const { write } = Socket.prototype;
  Socket.prototype.write = function (text, ...rest) {
    owns.get(this)?.push(String(text));
    return write.call(this, text, ...rest);
  };`;

async function output(app, source) {
  const script = app.run(source);
  assert.deepEqual([await script.ended, script.stderr], [[0, null], ""]);
  return JSON.parse(script.stdout);
}

test("answers are read wherever the chunks end", () => {
  const texts = ['{"a":"é\n€😀"}', "", "[1]\n"];
  const bytes = Buffer.from(texts.map((text, n) => `[${n},200,{},${Buffer.byteLength(text)}]\n${text}`).join(""));
  for (let size = 1; size <= bytes.length; size++) {
    const [seen, chunk] = [[], Buffer.alloc(size)];
    const reader = new AnswerReader((number, { text }) => seen.push([number, text]));
    for (let at = 0; at < bytes.length; at += size) reader.read(chunk.subarray(0, bytes.copy(chunk, 0, at)));
    assert.deepEqual(seen, [...texts.entries()]);
  }
});

test("clients and workers share one connection, and the calls of one tick share a write", async (context) => {
  const [connections, burst, order] = await output(
    application(context),
    `${WATCH}
    const other = new Client().queue("plain/work");
    await queue.enqueue(-1, { lane: "a" });
    const before = writes[0].length;
    // With a key of its own, each is a call of its own.
    const enqueue = (n) => (n % 2 ? queue : other).enqueue(n, { lane: "a", idempotencyKey: "key " + n });
    await Promise.all(Array.from({ length: 20 }, (_, n) => enqueue(n)));
    const burst = writes[0].slice(before).map((text) => text.match(/"POST"/g).length);
    const order = [];
    const handle = async (job) => order.push(await job.step("one", () => job.payload));
    await client.worker(queue).handle(handle).run({ untilIdle: true });
    console.log(JSON.stringify([writes.filter((own) => own.length > 0).length, burst, order]));`,
  );
  assert.deepEqual([connections, burst, order], [1, [20], Array.from({ length: 21 }, (_, n) => n - 1)]);
});

test("large calls and answers arrive whole, and files take connections of their own", async (context) => {
  const seen = await output(
    application(context),
    `${WATCH}
    const payload = "é€😀".repeat(100_000);
    const jobs = await Promise.all([1, 2, 3, 4, 5].map(() => queue.enqueue(payload)));
    const read = await Promise.all(jobs.map((job) => client.job(job)));
    const job = await queue.enqueue(null, { attachments: [{ name: "a", data: Buffer.from("a file") }] });
    const file = String(await client.attachments(job).bytes("a"));
    console.log(JSON.stringify([read.every((job) => job.payload === payload), file, writes[0].join().includes("a file")]));`,
  );
  assert.deepEqual(seen, [true, "a file", false]);
});

test("a long poll holds up no call, keeps the process alive, and is cancelled with its caller", async (context) => {
  const [last, poll, reason] = await output(
    application(context),
    `${WATCH}
    const job = await queue.enqueue();
    const stop = new AbortController();
    const result = client.result(job, { signal: stop.signal }).catch((reason) => reason);
    const poll = () => /\\[(\\d+),"GET","[^"]*wait=/.exec(writes[0].join())?.[1];
    while (!poll()) await client.job(job);
    await queue.enqueue();
    setTimeout(() => stop.abort("enough"), 300).unref();
    const reason = await result;
    console.log(JSON.stringify([writes[0].at(-1), poll(), reason]));`,
  );
  assert.deepEqual([last, reason], [`[${poll}]\n`, "enough"]);
});

test("a call that is aborted in its own tick is never sent", async (context) => {
  const app = application(context);
  await output(
    app,
    `await queue.enqueue("first");
    const stop = new AbortController();
    const call = queue.enqueue("aborted", { signal: stop.signal }).catch(() => undefined);
    stop.abort();
    await Promise.all([call, queue.enqueue("last")]);
    console.log(null);`,
  );
  assert.equal((await app.jobs()).length, 2);
});

test("the channel keeps no AsyncLocalStorage value of the call that has opened it", async (context) => {
  const isKept = await output(
    application(context),
    `import { AsyncLocalStorage } from "node:async_hooks";
    const storage = new AsyncLocalStorage();
    const use = (value) => storage.run(value, () => queue.enqueue()).then(() => new WeakRef(value));
    const weak = await use({});
    await queue.enqueue();
    await new Promise(setImmediate);
    gc();
    console.log(weak.deref() !== undefined);`,
  );
  assert.equal(isKept, false);
});

test("an action that is not safe to repeat is not lost to a death that nobody has noticed", async (context) => {
  const app = application(context);
  const script = app.run(`
    import { readFileSync } from "node:fs";
    const job = await queue.enqueue();
    const child = Number(readFileSync("/proc/self/task/" + process.pid + "/children", "utf8"));
    process.kill(child, "SIGKILL");
    while (!readFileSync("/proc/" + child + "/stat", "utf8").includes(") Z "));
    await client.cancel(job);`);
  assert.deepEqual(await script.ended, [0, null], script.stderr);
  assert.equal((await app.jobs())[0].status, "cancelled");
});

test("a binary without the channel is a lasting error that says what to install", async (context) => {
  const app = application(context);
  const older = join(app.folder, "older");
  const source = `
    const server = require("node:http").createServer((_, response) => response.writeHead(404).end());
    server.listen(0, "127.0.0.1", () => console.log('{"url":"http://127.0.0.1:%d"}', server.address().port));
    process.stdin.on("end", process.exit).resume();`;
  writeFileSync(older, `#!${process.execPath}\n${source}`, { mode: 0o755 });
  const message = await output(
    app,
    `process.env.ACTA_ORCHESTRATOR = "${older}";
    await queue.enqueue().catch((error) => console.log(JSON.stringify(String(error))));`,
  );
  assert.match(message, /^ActaError: .*older is of an earlier release than this client; .*install acta-orchestrator/);
});
