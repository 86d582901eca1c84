// When a refused probe proves that another worker has died.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, rmSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { Signs } from "../dist/worker/signs.js";
import { eventually, program, test, unique } from "./support.mjs";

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
  context.after(() => (child.kill(), signs.close(), rmSync(path, { force: true })));
  await once(child.stdout, "data");
  return { signs, id, child };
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

test("a refusal after another answer proves a death", async (context) => {
  const { signs, id, child } = await besideDatagram(context);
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
