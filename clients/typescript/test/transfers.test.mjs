// Uploads and downloads that are large, slow, broken or answered wrongly.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import http from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { inspect } from "node:util";
import Database from "better-sqlite3";
import { first, listen, startFileProxy, startProxy } from "./proxy.mjs";
import {
  all,
  eventually,
  fakeClientTimeouts,
  fixture,
  gate,
  program,
  restartableServer,
  sharedServer,
  temporaryFolder,
  test,
} from "./support.mjs";

const server = await sharedServer();
const data = randomBytes(2_000_000);
const attachments = [{ name: "a", data }];

/** Sends the headers of a download, and returns its real content. */
async function beginDownload({ outgoing, forward }) {
  const [response] = await once(forward().end(), "response");
  outgoing.writeHead(response.statusCode, response.headers);
  return buffer(response);
}

test("files of 100 MiB are streamed in both directions", { full: true }, async (context) => {
  const folder = temporaryFolder(context);
  writeFileSync(join(folder, "large"), "");
  truncateSync(join(folder, "large"), 100 * 1024 * 1024);
  const source = `
    import { Client } from "acta-client";
    import { setFlagsFromString } from "node:v8";
    import { runInNewContext } from "node:vm";
    setFlagsFromString("--expose-gc");
    setFlagsFromString("--no-concurrent-array-buffer-sweeping");
    const collect = runInNewContext("gc");
    let most = 0;
    const held = () => process.memoryUsage().arrayBuffers;
    // On a busy machine a collection outlasts the interval, so one for each sample would starve the transfer.
    const sample = () => {
      if (most < 20e6 && held() >= 20e6) collect();
      most = Math.max(most, held());
    };
    setInterval(sample, 50).unref();
    const client = new Client();
    const files = client.attachments(await client.queue("large").enqueue(1, { attachments: [process.env.FOLDER + "/large"] }));
    await files.save(process.env.FOLDER + "/saved");
    let [size, chunks] = [0, 0];
    for await (const chunk of files.stream("large")) {
      size += chunk.length;
      if (chunks++ % 100 === 0) await new Promise((resolve) => setTimeout(resolve, 50));
    }
    console.log(size, most < 20e6 || most);`;
  const run = program(context, source, { ACTA_URL: server.url, FOLDER: folder });
  assert.deepEqual([await run.ended, run.stdout], [[0, null], "104857600 true\n"], run.stderr);
});

for (const fault of ["lose", "drop", 503]) {
  test(`inputs and results are stored once after the fault ${fault}`, async (context) => {
    const proxy = await startProxy(context, server, first(fault, "uploads", "items", "attachments"));
    const { client, queue, drain } = fixture(proxy);
    const added = await queue.enqueue(null, { attachments });
    await drain((job) => job.attach({ name: "b", data }));
    const keys = proxy.sent("uploads").map(({ headers }) => headers["idempotency-key"]);
    assert.deepEqual(keys, [keys[0] ?? "a key", keys[0]]);
    assert.deepEqual(
      (await client.attachments(added).list()).map(({ name }) => name),
      ["a", "b"],
    );
    assert.equal((await all(queue.find())).length, 1);
  });
}

test("an upload and a download go on through a restart of the server", async (context) => {
  const own = await restartableServer(context);
  const restart = () => own.stop().then(own.start);
  const { client, queue, warnings } = fixture(own);
  // More than the sockets can hold, so that the restart cuts the download.
  const large = randomBytes(40_000_000);
  let passes = 0;
  const blob = watched(
    large,
    (start) => (start === 0 && passes++, passes === 2 && start === 160 * 128 * 1024 && restart()),
  );
  const added = await queue.enqueue(null, { attachments: [{ name: "a", data: blob }] });
  assert.ok(passes > 2);
  warnings.length = 0;
  const chunks = [];
  for await (const chunk of client.attachments(added).stream("a")) if (chunks.push(chunk) === 1) await restart();
  assert.ok(Buffer.concat(chunks).equals(large));
  assert.match(warnings.join(), /cut short/);
});

/** A Blob that awaits `onRead(start)` before each read. */
function watched(bytes, onRead) {
  const slice = (start, end) => ({ arrayBuffer: async () => (await onRead(start), bytes.subarray(start, end)) });
  return Object.assign(new Blob([bytes]), { slice });
}

test("an upload that is cut while the server stays up is repeated", async (context) => {
  let tries = 0;
  const proxy = await startFileProxy(context, server, async ({ incoming, forward, pass }) => {
    if (tries++ > 0) return pass();
    const [sent, bytes] = [forward(), await buffer(incoming)];
    // The server reads to the half-close, and has dealt with it when it closes its own side.
    sent.write(bytes.subarray(0, 1_000_000), () => sent.socket.end());
    await once(sent, "close");
    incoming.socket.destroy();
  });
  const { client, queue } = fixture(proxy);
  assert.ok(data.equals(await client.attachments(await queue.enqueue(null, { attachments })).bytes("a")));
});

test("the default timeout spares a transfer that moves, and a call's own does not", async (context) => {
  const arrived = [gate(), gate(), gate(), gate()];
  const proxy = await startFileProxy(context, server, async (exchange) => {
    if (exchange.incoming.method === "POST") return exchange.pass();
    const bytes = await beginDownload(exchange);
    for (const [index, { opened }] of arrived.entries()) {
      exchange.outgoing.write(bytes.subarray(index * 400_000, (index + 1) * 400_000));
      await opened;
    }
    exchange.outgoing.end(bytes.subarray(1_600_000));
  });
  const { client, queue, warnings } = fixture(proxy, { timeout: "30s" });
  fakeClientTimeouts(context);
  const wait = (ms) => context.mock.timers.tick(ms);
  // Before the second chunk there may be no connection yet, which has a shorter bound.
  const slow = [{ name: "a", data: watched(data, (start) => start > 0 && wait(20_000)) }];
  await assert.rejects(queue.enqueue(null, { attachments: slow, timeout: "1m" }), { name: "TimeoutError" });
  const files = client.attachments(await queue.enqueue(null, { attachments: slow }));

  let size = 0;
  for await (const chunk of files.stream("a")) {
    size += chunk.length;
    if (size % 400_000 > 0 || size === data.length) continue;
    wait(20_000);
    arrived[size / 400_000 - 1].open();
  }
  assert.deepEqual([size, warnings], [data.length, []]);

  const read = async (options) => {
    const stream = files.stream("a", options);
    stream.on("error", () => undefined).read(0);
    while (stream.readableLength < stream.readableHighWaterMark) await new Promise(setImmediate);
    wait(3_600_000);
    return buffer(stream);
  };
  assert.ok(data.equals(await read()));
  await assert.rejects(read({ timeout: "1m" }), { name: "TimeoutError" });
});

test("a stalled download ends at a timeout or signal, and leaves no file", async (context) => {
  const added = await fixture(server).queue.enqueue(null, { attachments });
  const proxy = await startFileProxy(context, server, async (exchange) => {
    exchange.outgoing.write((await beginDownload(exchange)).subarray(0, 1000));
  });
  const folder = temporaryFolder(context);
  await assert.rejects(fixture(proxy, { timeout: 300 }).client.attachments(added).save(folder), {
    name: "TimeoutError",
  });
  const stop = new AbortController();
  const saving = fixture(proxy).client.attachments(added).save(folder, { signal: stop.signal });
  await eventually(() => readdirSync(folder).length > 0);
  assert.match(readdirSync(folder).join(), /^\.acta-[\w-]+\.part$/);
  stop.abort(new Error("enough"));
  await assert.rejects(saving, /enough/);
  assert.deepEqual(readdirSync(folder), []);
});

test("an upload that always breaks at its end still times out", async (context) => {
  const proxy = await startProxy(context, server, () => "drop");
  await assert.rejects(fixture(proxy, { timeout: 2500 }).queue.enqueue(null, { attachments }), {
    name: "TimeoutError",
  });
});

test("a file that changes during its upload is not stored", async (context) => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue();
  const bytes = Buffer.from("content");
  const path = join(temporaryFolder(context), "a");
  writeFileSync(path, data);
  await drain((job) =>
    assert.rejects(job.attach({ name: "a", data: watched(bytes, () => bytes[0]++) }), { status: 400 }),
  );
  assert.deepEqual([await client.result(added), await client.attachments(added).list()], [null, []]);
  const shrink = { name: "first", data: watched(bytes, () => truncateSync(path, 10)) };
  await assert.rejects(queue.enqueue(null, { attachments: [shrink, path] }), {
    name: "AttachmentError",
    message: /shorter/,
  });
});

test("a download that was altered on the way fails before its end", async (context) => {
  const added = await fixture(server).queue.enqueue(null, { attachments });
  const proxy = await startFileProxy(context, server, async (exchange) => {
    exchange.outgoing.end((await beginDownload(exchange)).fill(0, 0, 100));
  });
  const files = fixture(proxy).client.attachments(added);
  const folder = temporaryFolder(context);
  writeFileSync(join(folder, "a"), "kept");
  let size = 0;
  const stream = files.stream("a").on("data", (chunk) => (size += chunk.length));
  for (const read of [() => once(stream, "end"), () => files.bytes("a"), () => files.save(folder)])
    await assert.rejects(read, { name: "AttachmentError", message: /digest/ });
  assert.deepEqual(
    [size < data.length, readdirSync(folder), readFileSync(join(folder, "a"), "utf8")],
    [true, ["a"], "kept"],
  );
});

test("a file that is damaged in the ledger fails its handler instead of being read for ever", async () => {
  const { client, queue, drain } = fixture(server);
  const added = await queue.enqueue(null, { attachments: [...attachments, { name: "small", data: Buffer.from("x") }] });
  const path = readdirSync(server.root, { recursive: true }).find((name) => /\.(db|sqlite3?)$/.test(name));
  const ledger = new Database(join(server.root, path), { timeout: 60_000 });
  const damage = ledger.prepare("UPDATE acta_attachment_chunks SET bytes = zeroblob(length(bytes)) WHERE id = ?");
  for (const { id } of await client.attachments(added).list()) damage.run(id);
  ledger.close();
  await drain((job) =>
    Promise.all(["a", "small"].map((name) => job.attachments.bytes(name).catch((error) => error.name))),
  );
  assert.deepEqual(await client.result(added), ["AttachmentError", "AttachmentError"]);
});

test("a server's names never become paths, and its answers never show the token", async (context) => {
  const token = "acta_secret_0123456789";
  const file = { id: "0".repeat(32), name: "a", size: 1, sha256: createHash("sha256").update("x").digest("hex") };
  let listed;
  const mock = http.createServer(({ url, headers }, response) => {
    const answer = (status, type, body) =>
      response.writeHead(status, { "content-type": `application/${type}` }).end(body);
    if (url.endsWith("/attachments")) answer(200, "json", JSON.stringify({ items: listed }));
    else if (url.endsWith(file.id)) answer(200, "octet-stream", "x");
    else answer(401, "problem+json", JSON.stringify({ detail: headers.authorization }));
  });
  const { client, queue } = fixture({ url: await listen(context, mock) }, { token });
  const folder = temporaryFolder(context);
  const errors = [
    await queue.enqueue(null, { attachments: [{ name: "a", data: Buffer.from("x") }] }).catch((error) => error),
  ];
  const names = ["../outside", join(folder, "absolute"), "..", "a\\b", "NUL", `../${token}`];
  for (const fault of [...names.map((name) => ({ name })), { id: `../${token}` }, { size: 2 ** 40 }]) {
    listed = [
      { ...file, name: "good" },
      { ...file, ...fault },
    ];
    errors.push(
      await client
        .attachments("job")
        .save(join(folder, "inside"))
        .catch((error) => error),
    );
    assert.deepEqual([errors.at(-1).name, readdirSync(folder)], ["AttachmentError", []]);
  }
  errors.push(
    await client
      .attachments("job")
      .bytes({ ...file, id: "1".repeat(32) })
      .catch((error) => error),
  );
  assert.deepEqual([errors[0].status, errors.at(-1).status], [401, 401]);
  assert.doesNotMatch(inspect(errors, { depth: null, showHidden: true }), /secret_0123/);
});
