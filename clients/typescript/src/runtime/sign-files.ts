// Signs of life: files that only the kernel keeps alive for a process. Workers and servers in all languages put theirs
// into the same folders. A sign that is missing or unreadable proves nothing, so an error about one gives a default.

import fs from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { orElse } from "../model/thrown.js";

export const IS_WINDOWS = process.platform === "win32";
// Node.js has no names for libuv's flag on Windows, and for `O_EXLOCK` on macOS and the BSDs.
export const EXCLUSIVE = IS_WINDOWS ? 0x10000000 : 0x20 | fs.constants.O_NONBLOCK;

/** Docker keeps `/tmp` when it restarts a container, and Kubernetes keeps `/dev/shm`. */
export function signFolders(): string[] {
  const parents = IS_WINDOWS ? [tmpdir()] : ["/dev/shm", "/tmp"];
  return parents.map((parent) => join(parent, `acta-${process.geteuid?.() ?? "workers"}`));
}

/** Whether only this user can put files into the folder. */
export function isPrivate(folder: string): boolean {
  const found = orElse(() => fs.lstatSync(folder), undefined);
  if (!found?.isDirectory()) return false;
  return IS_WINDOWS || (found.uid === process.geteuid?.() && (found.mode & 0o022) === 0);
}

/** Connects to a socket as a stream. Resolves with `connected`, or with the error's code. */
export function probeSocket(path: string): Promise<string | undefined> {
  const probe = net.connect(path);
  const answer = new Promise<string | undefined>((resolve) => {
    probe.on("connect", () => resolve("connected"));
    probe.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code));
  });
  return answer.finally(() => probe.destroy());
}

/** Opens a file exclusively. Returns `opened`, or the error's code. */
export function probeFile(path: string): string | undefined {
  try {
    fs.closeSync(fs.openSync(path, EXCLUSIVE));
    return "opened";
  } catch (error) {
    return (error as NodeJS.ErrnoException).code;
  }
}
