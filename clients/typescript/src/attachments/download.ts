// Reads one file of a job, checks it, and goes on after a broken connection.

import { createHash } from "node:crypto";
import { AttachmentError } from "../model/errors.js";
import type { Scope } from "../runtime/bounds.js";
import { get, type Send } from "../transport/http.js";
import type { Sink } from "../transport/streaming.js";
import type { Attachment } from "./attachment.js";

// The server ends a damaged file early, which looks like a broken connection. Only repeats tell them apart.
const MAX_FRUITLESS_RESPONSES = 3;

/** Gives `sink` each byte once, and the last chunk only if the whole file matches its digest. */
export async function download(job: { send: Send; jobPath: string }, file: Attachment, sink: Sink, scope: Scope) {
  const damaged = (why: string) => new AttachmentError(`the file ${file.id} ${why}; it may be damaged`);
  const hash = createHash("sha256");
  let receivedBytes = 0;
  let fruitless = 0;
  let last: Buffer | undefined;

  const deliver = async (chunk: Buffer) => {
    // A slow reader is not a stalled server.
    scope.defaultTimer?.stop();
    await sink(chunk);
    scope.defaultTimer?.restart();
  };
  // The server has no ranges, so a repeat starts again, and what has been received is skipped.
  const receive = (): Sink => {
    if (fruitless++ === MAX_FRUITLESS_RESPONSES)
      throw damaged(`keeps ending after ${receivedBytes} of ${file.size} bytes`);
    let position = 0;
    return async (chunk) => {
      const fresh = chunk.subarray(receivedBytes - position);
      position += chunk.length;
      scope.defaultTimer?.restart();
      if (fresh.length === 0) return;
      if (position > file.size) throw damaged(`has more than its ${file.size} bytes`);
      receivedBytes = position;
      fruitless = 0;
      hash.update(fresh);
      if (position === file.size) last = fresh;
      else await deliver(fresh);
    };
  };

  await job.send({ ...get(`${job.jobPath}/attachments/${file.id}`), receive }, scope);
  if (receivedBytes !== file.size || hash.digest("hex") !== file.sha256) throw damaged("does not match its digest");
  if (last) await deliver(last);
}
