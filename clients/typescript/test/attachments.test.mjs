// Files on jobs, while nothing goes wrong on the way.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { openAsBlob, readdirSync, readFileSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { defineJob } from "acta-client";
import { startProxy } from "./proxy.mjs";
import {
  aborted,
  all,
  api,
  eventually,
  fixture,
  orchestrator,
  sharedServer,
  start,
  temporaryFolder,
  test,
} from "./support.mjs";

const server = await sharedServer();
const text = (name, content = name) => ({ name, data: Buffer.from(content) });
const namesOf = async (files) => (await files.list()).map(({ name, fence }) => `${name} ${fence ?? "input"}`);

test("every kind of file arrives, and is read in every way", async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue, drain } = fixture(proxy);
  const folder = temporaryFolder(context);
  const [path, content] = [join(folder, "a.bin"), randomBytes(1_200_000)];
  writeFileSync(path, content);
  const attachments = [
    path,
    { name: "b März & 100%+.bin", path: pathToFileURL(path) },
    { name: "c", data: new Uint8Array(Buffer.concat([Buffer.from("x"), content])).subarray(1) },
    { name: "d", data: await openAsBlob(path) },
    new File([content], "e"),
    text("empty", ""),
  ];
  const added = await client.enqueue(defineJob({ name: "scan", queue: queue.name }), null, { attachments });
  const sha256 = createHash("sha256").update(content).digest("hex");
  assert.equal(proxy.sent("uploads").filter(({ url }) => url.includes(`sha256=${sha256}`)).length, 5);

  const check = async (files, into) => {
    const listed = await files.list();
    assert.deepEqual(
      listed.map(({ name }) => name),
      ["a.bin", "b März & 100%+.bin", "c", "d", "e", "empty"],
    );
    const paths = await files.save(join(folder, into));
    assert.equal(readdirSync(join(folder, into)).length, 6);
    for (const [index, file] of listed.entries()) {
      const read = [readFileSync(paths[index]), await files.bytes(file.name), await buffer(files.stream(file))];
      for (const bytes of read) assert.ok(bytes.equals(file.name === "empty" ? Buffer.alloc(0) : content));
    }
    await assert.rejects(files.bytes("absent"), { name: "AttachmentError" });
    await assert.rejects(buffer(files.stream("absent")), /no file named "absent"/);
  };
  await check(client.attachments(added), "client");
  await drain((job) => check(job.attachments, "handler/new"));
  await client.result(added);
});

test("unacceptable files are refused before anything is sent", async (context) => {
  const proxy = await startProxy(context, server);
  const { queue } = fixture(proxy);
  const folder = temporaryFolder(context);
  const large = join(folder, "large");
  writeFileSync(large, "");
  truncateSync(large, 100 * 1024 * 1024 + 1);
  const names = [
    "",
    "..",
    "../a",
    "a\\b",
    "C:a",
    "a\n",
    "a.",
    "a ",
    "nul",
    "lpt1 .x",
    "a\u202eb",
    "\ud800",
    "é".repeat(128),
  ];
  const cases = [
    ...names.map((name) => [[text(name)], /the name of items\[1\].attachments\[0\]/]),
    [[large], /100 MiB/],
    [[{ name: "blob", data: await openAsBlob(large) }], /100 MiB/],
    [[join(folder, "absent")], /ENOENT/],
    [[folder], /not a regular file/],
    [[text("a"), text("A")], /two files/],
    [Array.from({ length: 101 }, (_, index) => text(`f${index}`)), /100 files/],
    [[{ name: "a", data: "text" }], /Buffer.from/],
    [[new URL(server.url)], /file: URL/],
    [[null], /must be an object/],
    ["a.txt", /must be an array/],
  ];
  for (const [attachments, message] of cases) {
    const items = [{ attachments: [text("good")] }, { attachments }];
    await assert.rejects(queue.enqueueMany(items), { name: "ValidationError", message });
  }
  const attachments = [text("a")];
  await assert.rejects(queue.enqueue(1, { attachments, dedupKey: "k", onDuplicate: "replace" }), /with attachments/);
  await assert.rejects(queue.schedule("daily", { schedule: "@daily", attachments }), /schedule takes no attachments/);
  for (const dialect of ["postgres", "mysql", "sqlite"]) {
    const connection = { dialect, query: () => assert.fail() };
    await assert.rejects(async () => queue.enqueue(1, { attachments, connection }), /without a connection/);
  }
  assert.deepEqual(proxy.requests, []);
  await queue.enqueue(1, { attachments: [".env", "COM10", "console.log", "a..b"].map((name) => text(name)) });
});

test("a call with an idempotency key can be repeated with the same files", async () => {
  const { client, queue } = fixture(server);
  const add = (content, options) =>
    queue.enqueueMany(
      [1, 2].map(() => ({ attachments: [text("a", content)] })),
      options,
    );
  const options = { idempotencyKey: "k".repeat(512) };
  const [first, second] = [await add("one", options), await add("one", options)];
  assert.deepEqual(
    second.map(({ id }) => id),
    first.map(({ id }) => id),
  );
  await assert.rejects(add("two", options), { status: 409 });
  assert.equal(String(await client.attachments(first[1]).bytes("a")), "one");
  await add("one");
  assert.equal((await all(queue.find())).length, 4);
});

test("a spawn uploads its files once", async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue, drain } = fixture(proxy);
  const path = join(temporaryFolder(context), "page.txt");
  writeFileSync(path, "page");
  const added = await queue.enqueue();
  const child = defineJob({ name: "child", queue: queue.name });
  await drain(async (job) => {
    if (job.name) return String(await job.attachments.bytes("page.txt"));
    await job.spawn("pages", child, [{ attachments: [path] }]);
    rmSync(path, { force: true });
    const [{ output }] = await all((await job.waitForChildren({ step: "all" })).results());
    return [output, job.fence];
  });
  assert.deepEqual([await client.result(added), proxy.sent("uploads").length], [["page", 2], 1]);
});

test("each claim keeps its results, awaited or not, and they do not hide a handler's input", async (context) => {
  const { client, queue, drain } = fixture(server);
  const folder = temporaryFolder(context);
  const added = await queue.enqueue(null, { attachments: [text("a", "input")], backoff: "none" });
  await drain(async (job) => {
    void job.attach({ name: "a", data: Buffer.alloc(3_000_000) });
    void job.attach(text("a", `result ${job.fence}`));
    if (job.attempts === 1) throw (await job.attach(text("shot")), new Error("again"));
    await job.attachments.save(folder);
    return [String(await job.attachments.bytes("a")), String(await job.attachments.bytes("shot")), readdirSync(folder)];
  });
  const files = client.attachments(added);
  assert.deepEqual(await client.result(added), ["input", "shot", ["a"]]);
  assert.deepEqual(await namesOf(files), ["a input", "a 1", "shot 1", "a 2"]);
  assert.equal(String(await files.bytes("A")), "result 2");
  await assert.rejects(files.save(folder, { files: await files.list() }), /two files named "a"/);
});

test("a claim's 101st result is refused before it is sent", { full: true }, async (context) => {
  const proxy = await startProxy(context, server);
  const { client, queue, drain } = fixture(proxy);
  const added = await queue.enqueue();
  await drain(async (job) => {
    await assert.rejects(job.attach(join(temporaryFolder(context), "absent")), { name: "ValidationError" });
    for (let index = 0; index < 100; index++) await job.attach(text(`f${index}`));
    await assert.rejects(job.attach(text("more")), { name: "ValidationError" });
    await job.attach(text("F0"));
  });
  await client.result(added);
  assert.equal(proxy.sent("attachments").length, 101);
});

for (const takenBack of [false, true]) {
  test(`a handler attaches after its timeout, ${takenBack ? "after" : "before"} the ledger takes the job back`, async (context) => {
    const own = takenBack ? await start({ args: [] }) : server;
    if (takenBack) context.after(own.stop);
    const { client, queue, drain, reaches } = fixture(own);
    // A machine that stalls for the whole timeout never starts the handler, and then gets a longer one.
    let added, download;
    for (let attemptTimeout = 300; !download; attemptTimeout *= 2) {
      added = await queue.enqueue(null, { attemptTimeout, maxAttempts: 1 });
      await drain(async (job) => {
        try {
          await aborted(job.signal);
          if (takenBack) await reaches(added, "failed");
          await job.check();
        } catch (error) {
          download = await job.attachments.list().catch(({ name }) => name);
          await job.attach(text("shot.png"));
          throw error;
        }
      });
    }
    assert.deepEqual([(await client.job(added)).failure.code, download], ["timeout", "AttemptTimeoutError"]);
    assert.deepEqual(await namesOf(client.attachments(added)), ["shot.png 1"]);
  });
}

test("a result of a lost claim is refused", async (context) => {
  let cut = false;
  const proxy = await startProxy(context, server, ({ route }) => (cut && route === "heartbeat" ? "drop" : undefined));
  const { client, queue, drain } = fixture(proxy);
  const added = await queue.enqueue();
  let seen;
  const handler = async (job) => {
    cut = true;
    await eventually(() => api(server, "POST", `/queues/${queue.name}/claim`, { robot: "rival" }));
    seen = await job.attach(text("late")).catch(({ name }) => name);
  };
  await drain(handler, { lease: 1000 });
  assert.deepEqual([seen, await client.attachments(added).list()], ["LeaseLostError", []]);
});

test("a stream that a handler leaves unread does not hold its job", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, { attachments: [{ name: "a", data: Buffer.alloc(2_000_000) }] });
  let stream;
  await drain(async (job) => void (await (stream = job.attachments.stream("a"))[Symbol.asyncIterator]().next()));
  assert.deepEqual([await client.result(added), stream.destroyed], [null, true]);
});

test("saving replaces a link instead of following it", async (context) => {
  const { client, queue } = fixture(server);
  const folder = temporaryFolder(context);
  writeFileSync(join(folder, "other"), "kept");
  symlinkSync(join(folder, "other"), join(folder, "a"));
  await client.attachments(await queue.enqueue(null, { attachments: [text("a")] })).save(folder);
  assert.deepEqual(
    ["a", "other"].map((name) => readFileSync(join(folder, name), "utf8")),
    ["a", "kept"],
  );
});

test("files need only the rights of their job, and a refusal ends a large upload", async (context) => {
  const closed = await start();
  context.after(closed.stop);
  const as = async (grant) => {
    const token = await orchestrator(closed, "tokens", "create", grant, "--grant", `${grant}=plain/mail`);
    return fixture(closed, { token, queue: "plain/mail" });
  };
  const [producer, consumer] = [await as("add"), await as("consume")];
  const added = await producer.queue.enqueue(null, { attachments: [text("a")] });
  await consumer.drain(async (job) => (await job.attach({ name: "b", data: await job.attachments.bytes("a") })).size);
  assert.equal(await consumer.client.result(added), 1);
  const attachments = [{ name: "large", data: Buffer.alloc(30_000_000) }];
  await assert.rejects(consumer.queue.enqueue(null, { attachments }), { code: "forbidden" });
});
