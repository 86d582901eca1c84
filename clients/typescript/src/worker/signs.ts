// A worker's signs of life, by which others on its machine can prove its end.
//
// On Linux a sign is a Unix socket, which refuses connections once its process is gone. Elsewhere it is a file that is
// open exclusively. The Rust and Python workers use the same folders and names.

import { hash } from "node:crypto";
import fs from "node:fs";
import net from "node:net";
import { hostname } from "node:os";
import { join } from "node:path";
import { orElse } from "../model/thrown.js";
import { EXCLUSIVE, IS_WINDOWS, isPrivate, probeFile, probeSocket, signFolders } from "../runtime/sign-files.js";

const IS_LINUX = process.platform === "linux";
const ID = /^[0-9a-f]{13}$/;
/** The ending of an empty file which says that the sign beside it refuses a stream only once it is dead. */
const STREAM = ".stream";

/** A folder may be shared with another machine, whose signs would all look dead. */
function machine(): string {
  if (IS_LINUX) return fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  return (IS_WINDOWS && process.env.COMPUTERNAME) || hostname();
}

function folders(): string[] {
  for (const folder of signFolders()) orElse(() => fs.mkdirSync(folder, 0o700), undefined);
  return signFolders().filter(isPrivate);
}

/** Returns a function that lets go of the sign. */
async function hold(path: string): Promise<() => void> {
  if (!IS_LINUX) {
    const file = fs.openSync(path, fs.constants.O_CREAT | fs.constants.O_EXCL | fs.constants.O_RDWR | EXCLUSIVE);
    return () => fs.closeSync(file);
  }
  // The socket gets its name only once it is ready, because until then it looks dead.
  const [server, unready] = [net.createServer((socket) => socket.destroy()).unref(), `${path}.new`];
  // Without `exclusive`, the primary process of a cluster would own it.
  await new Promise<void>((resolve, reject) =>
    server.on("error", reject).listen({ path: unready, exclusive: true }, resolve),
  );
  orElse(() => fs.writeFileSync(path + STREAM, ""), undefined);
  orElse(() => fs.renameSync(unready, path), undefined);
  return () => server.close();
}

function remove(path: string): void {
  for (const file of [path, path + STREAM]) orElse(() => fs.unlinkSync(file), undefined);
}

/** The signs of the workers whose transports have the same `place`. */
export class Signs {
  #folders: string[] = [];
  #prefix = "";
  readonly #held: (() => void)[] = [];

  constructor(
    place: string,
    private readonly own: string,
  ) {
    orElse(() => {
      this.#prefix = `${hash("sha256", `${machine()} ${place}`).slice(0, 16)}-`;
      this.#folders = folders();
    }, undefined);
  }

  async putUp(): Promise<void> {
    for (const path of this.#paths(this.own)) {
      const release = await hold(path).catch(() => undefined);
      if (!release) continue;
      this.#held.push(release);
      // Some file systems cannot tell.
      if (await this.#isDead(path)) remove(path);
    }
  }

  /** The other workers whose processes have ended. */
  async dead(): Promise<string[]> {
    const dead = [];
    for (const folder of this.#folders) {
      for (const name of orElse(() => fs.readdirSync(folder), [])) {
        const id = name.slice(this.#prefix.length);
        const isSibling = name.startsWith(this.#prefix) && ID.test(id) && id !== this.own;
        if (isSibling && (await this.#isDead(join(folder, name)))) dead.push(id);
      }
    }
    return dead;
  }

  takeDown(id: string): void {
    for (const path of this.#paths(id)) remove(path);
  }

  /** Takes down the worker's own signs. Windows removes them only once they are closed. */
  close(): void {
    this.takeDown(this.own);
    for (const release of this.#held.splice(0)) release();
    this.takeDown(this.own);
  }

  /** Rust and Python hold datagram sockets, and under gVisor those refuse a stream even while they live. */
  async #isDead(path: string): Promise<boolean> {
    if (!IS_LINUX) return probeFile(path) === "opened";
    return (await probeSocket(path)) === "ECONNREFUSED" && fs.existsSync(path + STREAM);
  }

  #paths(id: string): string[] {
    return this.#folders.map((folder) => join(folder, this.#prefix + id));
  }
}
