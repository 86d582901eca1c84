// Where a download goes: a file in a folder, or a stream.

import { randomUUID } from "node:crypto";
import { open, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { AttachmentError } from "../model/errors.js";
import type { Sink } from "../transport/streaming.js";
import { type Attachment, faultOfName } from "./attachment.js";

/** The server has checked the name, but this machine's files must not depend on that. */
export function pathIn(folder: string, { id, name }: Attachment): string {
  const fault = faultOfName(name);
  if (fault) throw new AttachmentError(`the file ${id} cannot be saved: its name ${fault}`);
  return join(folder, name);
}

/** The path gets the whole content or stays as it was. A link there is replaced, not followed. */
export async function writeWhole(path: string, fill: (sink: Sink) => Promise<void>): Promise<void> {
  const temporary = join(dirname(path), `.acta-${randomUUID()}.part`);
  const handle = await open(temporary, "wx");
  try {
    await fill((chunk) => handle.appendFile(chunk)).finally(() => handle.close());
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** Calls `fill` at the first read. Its sink waits while the reader is behind, and its signal follows `destroy`. */
export function toStream(fill: (sink: Sink, destroyed: AbortSignal) => Promise<void>): Readable {
  const controller = new AbortController();
  let wake: (() => void) | undefined;
  let started = false;
  const sink: Sink = (chunk) =>
    new Promise((resolve) => {
      wake = resolve;
      if (stream.push(chunk)) resolve();
    });
  const stream: Readable = new Readable({
    read() {
      if (started) return wake?.();
      started = true;
      fill(sink, controller.signal).then(
        () => stream.push(null),
        (error: Error) => stream.destroy(error),
      );
    },
    destroy(error, done) {
      controller.abort();
      wake?.();
      done(error);
    },
  });
  return stream;
}
