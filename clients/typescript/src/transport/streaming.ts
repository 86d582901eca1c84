// The bodies that are too large for memory: a file in a request, and a file in a response.

import type { ClientRequest, IncomingMessage } from "node:http";
import type { Countdown } from "../model/time.js";

export const BYTES = "application/octet-stream";

export interface Upload {
  size: number;
  /** Called for each try. */
  chunks: () => AsyncIterable<Uint8Array>;
}

/** Takes a chunk. The next one waits for its promise. */
export type Sink = (chunk: Buffer) => Promise<void> | void;

/** Writes each chunk when the socket has taken the previous one. Rejects only if a chunk cannot be read. */
export async function writeBody(request: ClientRequest, { chunks }: Upload, timer: Countdown): Promise<void> {
  let settle: ((written: boolean) => void) | undefined;
  // A request that never got a connection does not call back.
  request.once("close", () => settle?.(false));
  for await (const chunk of chunks()) {
    if (request.destroyed) return;
    const written = await new Promise<boolean>((resolve) => {
      settle = resolve;
      request.write(chunk, (error) => resolve(!error));
    });
    if (!written) return;
    timer.restart();
  }
  request.end();
}

/** Returns whether the response was complete. Rejects only if `receive` or its sink does. */
export async function readBody(response: IncomingMessage, receive: () => Sink, timer: Countdown): Promise<boolean> {
  const sink = receive();
  const chunks = (response as AsyncIterable<Buffer, void>)[Symbol.asyncIterator]();
  for (;;) {
    timer.restart();
    const next = await chunks.next().catch(() => undefined);
    if (!next || next.done) return next !== undefined;
    timer.stop();
    await sink(next.value);
  }
}
