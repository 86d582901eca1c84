// The HTTP server of a health probe. It judges a worker by shared memory, so it can run on any thread.

import { createServer, type Server } from "node:http";
import { messageOf } from "../../model/thrown.js";
import type { ProbeAddress } from "./address.js";

export interface ProbeSetUp {
  address: ProbeAddress;
  concurrency: number;
  /** How long the event loop may make no progress. */
  stallMs: number;
  /** When the worker's event loop last ticked, by `process.hrtime`, which all threads share. */
  tickedAt: BigInt64Array;
  /** How many stuck handlers count against the worker. */
  stuck: Int32Array;
}

const CLIENT_TIMEOUT_MS = 5000;

/** Calls `onStart` once it listens, or with the reason why it cannot. */
export function serve(setUp: ProbeSetUp, onStart: (refusal?: string) => void): Server {
  const server = createServer((_, response) => {
    const fault = faultOf(setUp);
    response.statusCode = fault ? 503 : 200;
    response.setHeader("content-type", "text/plain; charset=utf-8").setHeader("connection", "close");
    response.end(`${fault ?? "ok"}\n`);
  });
  server.setTimeout(CLIENT_TIMEOUT_MS).on("error", (error) => onStart(messageOf(error)));
  // Under `cluster`, the processes would otherwise share the port and answer for each other.
  return server.listen({ ...setUp.address, exclusive: true }, onStart);
}

function faultOf({ concurrency, stallMs, tickedAt, stuck }: ProbeSetUp): string | undefined {
  if (Number(process.hrtime.bigint() - Atomics.load(tickedAt, 0)) / 1e6 >= stallMs) {
    return `The worker's event loop has made no progress for ${stallMs / 1000} seconds.`;
  }
  const count = Atomics.load(stuck, 0);
  if (count >= concurrency) return `Too many handlers are stuck: ${count}, with a concurrency of ${concurrency}.`;
  return undefined;
}
