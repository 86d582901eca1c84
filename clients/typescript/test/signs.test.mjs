// How signs of life are named, and when a refused probe proves that another worker has died.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { Signs } from "../dist/worker/signs.js";
import { application } from "./private.mjs";
import { startProxy } from "./proxy.mjs";
import { served } from "./served.mjs";
import { eventually, fixture, orchestrator, program, test, unique } from "./support.mjs";

const FOLDERS = ["/dev/shm", "/tmp"].map((parent) => join(parent, `acta-${process.geteuid()}`));
// Node.js cannot make the datagram socket that a Python or Rust worker holds.
const HOLD_DATAGRAM = `
import socket, sys
sign = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
sign.bind(sys.argv[1])
print(flush=True)
sys.stdin.read()`;

const newId = () => unique("a");
const filesOf = (id) =>
  FOLDERS.filter(existsSync).flatMap((folder) =>
    readdirSync(folder).flatMap((name) => (name.includes(id) ? join(folder, name) : [])),
  );

async function kill(child) {
  child.kill("SIGKILL");
  await once(child, "close");
}

/** A worker's signs, beside the datagram sign of another process. */
async function besideDatagram(context) {
  const [own, id] = [newId(), newId()];
  const signs = new Signs(unique(), own);
  await signs.putUp();
  const path = filesOf(own).sort()[0].replace(own, id);
  const child = spawn("python3", ["-c", HOLD_DATAGRAM, path]);
  context.after(() => (child.kill(), signs.close(), signs.takeDown(id)));
  await once(child.stdout, "data");
  return { signs, id, child, path };
}

/** gVisor refuses a socket of another type, where Linux answers EPROTOTYPE. */
function imitateGvisor(context) {
  const { connect } = net;
  context.mock.method(net, "connect", (path) =>
    connect(path).on("error", (error) => error.code === "EPROTOTYPE" && (error.code = "ECONNREFUSED")),
  );
}

test("under gVisor, a live worker with a datagram socket is not taken for dead", async (context) => {
  const { signs } = await besideDatagram(context);
  imitateGvisor(context);
  assert.deepEqual([await signs.dead(), await signs.dead()], [[], []]);
});

test("a datagram socket's refusal proves a death if the file beside it says so", async (context) => {
  const { signs, id, child, path } = await besideDatagram(context);
  writeFileSync(`${path}.stream`, "");
  assert.deepEqual(await signs.dead(), []);
  await kill(child);
  assert.deepEqual([await signs.dead(), await signs.dead()], [[id], [id]]);
});

test("the first probe finds a dead worker of Node.js, and nothing is left of its signs", async (context) => {
  const [place, id] = [unique(), newId()];
  const other = program(
    context,
    `import { Signs } from "./dist/worker/signs.js";
    await new Signs("${place}", "${id}").putUp();
    console.log("up");
    process.stdin.resume();`,
  );
  await eventually(() => other.stdout);
  await kill(other.child);
  imitateGvisor(context);
  const signs = new Signs(place, newId());
  assert.deepEqual([...new Set(await signs.dead())], [id]);
  signs.takeDown(id);
  assert.deepEqual(filesOf(id), []);
});

test("a worker that died with its child is found from another folder, by another spelling", async (context) => {
  const { run, folder, servers, isOver, jobs } = application(context);
  const first = run(`
    await queue.enqueue();
    await client.worker(queue, { lease: "1h" }).handle(() => (console.log("started"), told())).run();`);
  await first.prints("started");
  // A child that outlived its parent would report the death itself.
  const [{ pid }] = servers();
  first.child.kill("SIGSTOP");
  process.kill(pid, "SIGKILL");
  first.child.kill("SIGKILL");
  await isOver();
  const next = run(`
    process.chdir(${JSON.stringify(folder)});
    await new Client({ url: "sqlite:./acta.db" }).worker("plain/work").handle(() => {}).run({ untilIdle: true });`);
  assert.deepEqual([await next.ended, (await jobs()).map(({ status }) => status)], [[0, null], ["succeeded"]]);
});

function hasSign(place, id) {
  const machine = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  const prefix = createHash("sha256").update(`${machine} ${place}`).digest("hex").slice(0, 16);
  return existsSync(join(FOLDERS[1], `${prefix}-${id}`));
}

test("a sign has the ledger's id and the token in its name, and precedes the first claim", async (context) => {
  const server = await served(context);
  const token = await orchestrator(server, "tokens", "create", "worker", "--grant", "consume=plain/signed");
  const signed = [];
  let outage = 3;
  const proxy = await startProxy(context, server, ({ route, headers }) => {
    if (route === "claim") signed.push(hasSign(`${headers["acta-ledger"]} ${token}`, headers["acta-worker"]));
    return outage-- > 0 ? 503 : undefined;
  });
  const { drain } = fixture(proxy, { token: ` ${token}\n`, queue: "plain/signed" });
  await drain(() => {});
  // By now the client knows the id.
  const reports = proxy.sent("deaths").length;
  await drain(() => {});
  assert.deepEqual([signed, proxy.sent("deaths").length], [[true, true], reports]);
});

test("the secret of a local server is no part of a sign's name", async (context) => {
  const { client, queue, drain } = fixture(await served(context));
  const job = await queue.enqueue();
  const names = () => readdirSync(FOLDERS[1]);
  await drain(() => names().some((name) => hasSign(client.http.ledger, name.slice(17))));
  assert.equal(await client.result(job), true);
});
