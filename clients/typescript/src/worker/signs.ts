// Signs of life: files that only the kernel keeps alive for a process, so that others on its machine can prove its end.
//
// On Linux a sign is a Unix socket, which refuses connections once its process is gone. Elsewhere it is a file that is
// open exclusively. The Rust and Python workers use the same folders and names.

import { createHash } from "node:crypto";
import fs from "node:fs";
import net from "node:net";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";

const IS_LINUX = process.platform === "linux";
const IS_WINDOWS = process.platform === "win32";
// Node.js has no names for libuv's flag on Windows, and for `O_EXLOCK` on macOS and the BSDs.
const EXCLUSIVE = IS_WINDOWS ? 0x10000000 : 0x20 | fs.constants.O_NONBLOCK;
const ID = /^[0-9a-f]{13}$/;

const sha256 = (text: string) => createHash("sha256").update(text).digest("hex");

/** A sign that is missing or unreadable proves nothing, so no error here is worth more than a default. */
function orElse<T>(work: () => T, otherwise: T): T {
  try {
    return work();
  } catch {
    return otherwise;
  }
}

/** A folder may be shared with another machine, whose signs would all look dead. */
function machine(): string {
  if (IS_LINUX) return fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  return (IS_WINDOWS && process.env.COMPUTERNAME) || hostname();
}

/** Docker keeps `/tmp` when it restarts a container, and Kubernetes keeps `/dev/shm`. */
function folders(): string[] {
  const user = process.geteuid?.();
  const isPrivate = (folder: string) => {
    orElse(() => fs.mkdirSync(folder, 0o700), undefined);
    const found = fs.lstatSync(folder);
    return found.isDirectory() && (IS_WINDOWS || (found.uid === user && (found.mode & 0o022) === 0));
  };
  const parents = IS_WINDOWS ? [tmpdir()] : ["/dev/shm", "/tmp"];
  const all = parents.map((parent) => join(parent, `acta-${user ?? "workers"}`));
  return all.filter((folder) => orElse(() => isPrivate(folder), false));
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
  orElse(() => fs.renameSync(unready, path), undefined);
  return () => server.close();
}

async function isDead(path: string): Promise<boolean> {
  if (!IS_LINUX) return orElse(() => (fs.closeSync(fs.openSync(path, EXCLUSIVE)), true), false);
  const probe = net.connect(path);
  const refused = new Promise<boolean>((resolve) => {
    probe.on("connect", () => resolve(false));
    probe.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "ECONNREFUSED"));
  });
  return refused.finally(() => probe.destroy());
}

/** The signs of the workers whose channels have the same `place`. */
export class Signs {
  #folders: string[] = [];
  #prefix = "";
  readonly #held: (() => void)[] = [];

  constructor(
    place: string,
    private readonly own: string,
  ) {
    orElse(() => {
      this.#prefix = `${sha256(`${machine()} ${sha256(place)}`).slice(0, 16)}-`;
      this.#folders = folders();
    }, undefined);
  }

  async putUp(): Promise<void> {
    for (const path of this.#paths(this.own)) {
      const release = await hold(path).catch(() => undefined);
      if (!release) continue;
      this.#held.push(release);
      // Some file systems cannot tell.
      if (await isDead(path)) orElse(() => fs.unlinkSync(path), undefined);
    }
  }

  /** The other workers whose processes have ended. */
  async dead(): Promise<string[]> {
    const dead = [];
    for (const folder of this.#folders) {
      for (const name of orElse(() => fs.readdirSync(folder), [])) {
        const id = name.slice(this.#prefix.length);
        const isSibling = name.startsWith(this.#prefix) && ID.test(id) && id !== this.own;
        if (isSibling && (await isDead(join(folder, name)))) dead.push(id);
      }
    }
    return dead;
  }

  takeDown(id: string): void {
    for (const path of this.#paths(id)) orElse(() => fs.unlinkSync(path), undefined);
  }

  /** Takes down the worker's own signs. Windows removes them only once they are closed. */
  close(): void {
    this.takeDown(this.own);
    for (const release of this.#held.splice(0)) release();
    this.takeDown(this.own);
  }

  #paths(id: string): string[] {
    return this.#folders.map((folder) => join(folder, this.#prefix + id));
  }
}
