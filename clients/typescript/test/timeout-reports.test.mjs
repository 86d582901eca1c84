// What a call logs while it waits, and whom its timeout blames.

import assert from "node:assert/strict";
import net from "node:net";
import { join } from "node:path";
import { inspect } from "node:util";
import { reservePort } from "../../../tests/support/ports.mjs";
import { listen } from "./proxy.mjs";
import { eventually, execute, fixture, program, temporaryFolder, test } from "./support.mjs";

test("a call logs its first failed try, although an earlier one has given up in the same outage", async () => {
  const { queue, warnings } = fixture({ url: `http://127.0.0.1:${await reservePort()}` });
  for (const count of [1, 2]) {
    const stop = new AbortController();
    const call = assert.rejects(queue.enqueue(1, { signal: stop.signal }));
    await eventually(() => warnings.length === count);
    stop.abort();
    await call;
  }
  assert.match(warnings[1], /ECONNREFUSED.*retrying/);
});

test("a blocked event loop is not blamed on the server", async (context) => {
  const { queue } = fixture({ url: await listen(context, net.createServer()) });
  const call = queue.enqueue(1, { timeout: 10 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);
  await assert.rejects(call, { name: "TimeoutError", message: /event loop was blocked/ });
});

test("a full thread pool is not blamed on the server", async (context) => {
  const url = (await listen(context, net.createServer())).replace("127.0.0.1", "localhost");
  const pipe = join(temporaryFolder(context), "pipe");
  await execute("mkfifo", [pipe]);
  // Opening a pipe that has no writer occupies the only thread.
  const source = `
    import { open } from "node:fs";
    import { Client } from "acta-client";
    open(${inspect(pipe)}, () => undefined);
    await new Client({ timeout: 200 }).queue("q").enqueue().catch((error) => console.log(error.message));`;
  const running = program(context, source, { ACTA_URL: url, UV_THREADPOOL_SIZE: "1" });
  await eventually(() => running.stdout);
  assert.match(running.stdout, /localhost is still being looked up|event loop was blocked/);
});
