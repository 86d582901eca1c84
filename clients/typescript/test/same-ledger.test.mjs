// A client that has used a ledger never gets another.

import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { reservePort } from "../../../tests/support/ports.mjs";
import { application } from "./private.mjs";
import { startProxy } from "./proxy.mjs";
import { served } from "./served.mjs";
import { eventually, fixture, gate, node, start, test } from "./support.mjs";

const OTHER_LEDGER = { name: "ApiError", status: 424, code: "other-ledger" };

function empty(folder) {
  for (const name of readdirSync(folder)) rmSync(join(folder, name), { recursive: true });
}

for (const isReplaced of [false, true]) {
  test(`a deleted file is not created again by ${isReplaced ? "a new" : "the"} private server`, async (context) => {
    const { run, folder, servers } = application(context);
    const script = run(`
      const add = (own) => own.queue("plain/work").enqueue().then(() => "added", ({ code }) => code);
      console.log(await add(client));
      await told();
      console.log(await add(client), "alone");
      await once(process.stdin.ref(), "data");
      console.log(await add(new Client()), await add(client));
      process.exit();`);
    await script.prints("added");
    if (isReplaced) process.kill(servers()[0].pid, "SIGKILL");
    empty(folder);
    script.tell();
    await script.prints("alone");
    assert.ok(!existsSync(join(folder, "acta.db")));
    script.tell();
    await script.ended;
    assert.equal(script.stdout, "added\nother-ledger alone\nadded other-ledger\n");
  });
}

test("a worker stops when its file is deleted", async (context) => {
  const { run, folder } = application(context);
  const script = run(`
    const job = await queue.enqueue();
    const running = client.worker(queue).handle(() => {}).run();
    await client.result(job);
    console.log("idle");
    await running.catch(({ code }) => console.log(code));`);
  await script.prints("idle");
  empty(folder);
  await script.ended;
  assert.deepEqual([script.stdout, readdirSync(folder)], ["idle\nother-ledger\n", []]);
});

test("a server that comes back with another ledger refuses a producer, and stops its workers", async (context) => {
  const server = await served(context);
  const { client, queue, worker } = fixture(server);
  const replaced = gate();
  await queue.enqueue();
  let hasStarted = false;
  const busy = assert.rejects(worker(() => ((hasStarted = true), replaced.opened)).run(), OTHER_LEDGER);
  await eventually(() => hasStarted);
  const idle = assert.rejects(worker(() => {}).run(), OTHER_LEDGER);
  await server.stop();
  empty(server.root);
  await server.start();
  replaced.open();
  await assert.rejects(queue.enqueue(), OTHER_LEDGER);
  await assert.rejects(client.schedules(), OTHER_LEDGER);
  await Promise.all([busy, idle]);
  await fixture(server).queue.enqueue();
});

for (const [who, name, route, ...args] of [
  ["the standby thread", "exit", "deaths"],
  ["an isolated handler", "step", "steps", "isolated"],
]) {
  test(`${who} names its worker's ledger`, { full: true }, async (context) => {
    const server = await start();
    context.after(server.stop);
    const proxy = await startProxy(context, server);
    const { queue } = fixture(server);
    await queue.enqueue(null, { name });
    await node(context, ["test/programs/one-ledger.mjs", queue.name, ...args], { ACTA_URL: proxy.url }).ended;
    const ledgers = (requests) => [...new Set(requests.map(({ headers }) => headers["acta-ledger"]))];
    const [first, id, ...others] = ledgers(proxy.requests);
    assert.deepEqual([first, others, ledgers(proxy.sent(route))], ["unknown", [], [id]]);
  });
}

test("an application's client serves one test after another", async () => {
  const port = await reservePort();
  const { queue } = fixture({ url: `http://127.0.0.1:${port}` });
  for (let tests = 0; tests < 2; tests++) {
    const server = await start({ port });
    await queue.enqueue().finally(server.stop);
  }
});
