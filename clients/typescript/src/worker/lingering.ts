// Tells whether a process that outlives its workers still has anything to do.

import { createHook } from "node:async_hooks";
import { subscribe } from "node:diagnostics_channel";
import type { ServerResponse } from "node:http";
import { Socket } from "node:net";
import { shared } from "../runtime/copies.js";
import { setImmediate } from "../runtime/timers.js";

// These run at once, and so does whatever they begin. `console.log` queues one.
const IMMEDIATE_TYPES = ["TickObject", "Microtask"];

/** Resolves, and then tells whether the code that has awaited this has begun any asynchronous work. */
export function watchReaction(onReacted: (hasBegunWork: boolean) => void): Promise<void> {
  const unfinished = new Set<number>();
  const hook = createHook({
    init: (id, type) => void (IMMEDIATE_TYPES.includes(type) || unfinished.add(id)),
    promiseResolve: (id) => void unfinished.delete(id),
  });
  // Between two adjacent immediates, nothing runs but the ticks and microtasks that the first has caused.
  return new Promise((resolve) => {
    setImmediate(() => {
      hook.enable();
      resolve();
    });
    setImmediate(() => {
      hook.disable();
      onReacted(unfinished.size > 0);
    });
  });
}

/** The latest response on each connection to the program's HTTP servers. The first call begins to record them. */
export function watchResponses(): Map<Socket, ServerResponse> {
  return shared("responses", () => {
    const responses = new Map<Socket, ServerResponse>();
    subscribe("http.server.request.start", (message) => {
      const { socket, response } = message as { socket: Socket; response: ServerResponse };
      if (!responses.has(socket)) socket.once("close", () => responses.delete(socket));
      responses.set(socket, response);
    });
    return responses;
  });
}

/**
 * Whether the process listens on a port, so that it cannot end by itself, and nothing else keeps it alive. Any timer or
 * other connection may belong to work in progress.
 */
export function isIdleServer(): boolean {
  const pipes = [process.stdin, process.stdout, process.stderr].filter((each) => each instanceof Socket && !each.isTTY);
  const answered = [...watchResponses().values()].filter(({ writableFinished }) => writableFinished);
  const resources = process.getActiveResourcesInfo();
  const count = (type: string) => resources.filter((each) => each === type).length;
  return (
    count("TCPServerWrap") > 0 &&
    count("TCPSocketWrap") <= answered.length &&
    count("PipeWrap") <= pipes.length &&
    resources.every((type) => ["TCPServerWrap", "TCPSocketWrap", "PipeWrap", "TTYWrap"].includes(type))
  );
}
