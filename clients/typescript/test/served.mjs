// An `orchestrator serve` with its defaults, which the test kit does not know.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { createInterface } from "node:readline";
import { reservePort } from "../../../tests/support/ports.mjs";
import { BINARY, temporaryFolder } from "./support.mjs";

/** `start` brings it back after `stop`, with the same folder and address. */
export async function served(context) {
  let child;
  let closed;
  const stop = (signal = "SIGKILL") => (child?.kill(signal), closed);
  const port = await reservePort();
  const signs = ["/dev/shm", "/tmp"].map((parent) => `${parent}/acta-${process.geteuid()}/server-127-0-0-1-${port}`);
  context.after(async () => {
    await stop();
    for (const file of signs.flatMap((sign) => [sign, `${sign}.secret`])) rmSync(file, { force: true });
  });
  const root = temporaryFolder(context);
  const start = async () => {
    const args = ["--root", root, "--json", "serve", "--listen", `127.0.0.1:${port}`, "--no-maintenance"];
    child = spawn(BINARY, args, { cwd: root, stdio: ["ignore", "pipe", "ignore"] });
    closed = once(child, "close");
    await once(createInterface(child.stdout), "line");
  };
  await start();
  return { url: `http://127.0.0.1:${port}`, port, root, signs, start, stop };
}
