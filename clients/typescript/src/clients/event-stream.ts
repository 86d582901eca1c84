// A job's stream as server-sent events, in the responses of web frameworks.

import type { ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import { ApiError, TimeoutError, UnavailableError, ValidationError } from "../model/errors.js";
import type { JobRef } from "../model/job.js";
import { encodeAnySize } from "../model/json.js";
import type { Wire } from "../model/wire.js";
import { Feed, type StreamOptions } from "../producing/feed.js";
import type { Client } from "./client.js";

export type EventStreamOptions = Pick<StreamOptions, "after" | "children" | "queue">;

// Proxies must neither keep the response nor hold it back.
const HEADERS = {
  "content-type": "text/event-stream",
  "cache-control": "no-cache, no-transform",
  "x-accel-buffering": "no",
};
// A comment, which keeps proxies from closing a quiet connection.
const NOTHING = ":\n\n";

/**
 * A job's stream as server-sent events for a browser's `EventSource`, in a route of Next.js or another framework that
 * takes a `Response`. Call it after your own check of the user.
 *
 * A browser that reconnects resumes after its `Last-Event-ID`. Each message is one event as JSON, in the form of the HTTP
 * API, and decrypted. An unknown job gets the status 404, and a cursor of another job 400.
 *
 * The response ends with the job, or once the ledger has been away for the client's `timeout`. The browser then
 * reconnects, and after the job's end gets the status 204, which stops it.
 */
export async function eventStream(
  client: Client,
  job: string | JobRef,
  request: Request,
  options: EventStreamOptions = {},
): Promise<Response> {
  const left = new AbortController();
  const signal = AbortSignal.any([request.signal, left.signal]);
  const body = await open(client, job, {
    ...options,
    after: request.headers.get("last-event-id") || options.after,
    signal,
  });
  if (typeof body === "number") return new Response(null, { status: body });
  const stream = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { value, done } = await body.next();
      if (left.signal.aborted) return;
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => left.abort(),
  });
  return new Response(stream, { headers: HEADERS });
}

/** Like {@link eventStream}, for a `response` of Express or `node:http`. Resolves when the response has ended. */
export async function sendEventStream(
  client: Client,
  job: string | JobRef,
  response: ServerResponse,
  options: EventStreamOptions = {},
): Promise<void> {
  if (response.destroyed) return;
  const left = new AbortController();
  response.once("close", () => left.abort());
  const after = response.req.headers["last-event-id"]?.toString() || options.after;
  const body = await open(client, job, { ...options, after, signal: left.signal });
  if (typeof body === "number") return void response.writeHead(body).end();
  await pipeline(body, response.writeHead(200, HEADERS)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ERR_STREAM_PREMATURE_CLOSE" && error.code !== "ERR_STREAM_UNABLE_TO_PIPE") throw error;
  });
}

/** Returns the pieces of the body, or the status of a response without events. A page is read only when it is asked for. */
async function open(
  { http }: Client,
  job: string | JobRef,
  options: StreamOptions,
): Promise<AsyncGenerator<Uint8Array, void> | number> {
  const feed = new Feed(http, job, options);
  // A browser does not reconnect after an error status, so an outage only ends the response.
  const giveUp = (error: unknown) => {
    if (options.signal?.aborted) return undefined;
    if (!(error instanceof TimeoutError || error instanceof UnavailableError)) throw error;
    http.logger.warn(`a browser has to reconnect to a job's stream: ${error.message}`);
    return undefined;
  };
  const format = (event: Wire<"StreamEvent">) =>
    `id: ${event.cursor}\ndata: ${encodeAnySize("an event", feed.decrypt(event))}\n\n`;
  async function* pieces(page: Wire<"StreamEvent">[] | undefined) {
    for (; page; page = feed.hasEnded ? undefined : await feed.nextPage().catch(giveUp))
      yield Buffer.from(page.map(format).join("") || NOTHING);
  }
  try {
    const first = await feed.open().catch(giveUp);
    return feed.hasEnded && first?.length === 0 ? 204 : pieces(first);
  } catch (error) {
    if (error instanceof ApiError && (error.status === 400 || error.status === 404)) return error.status;
    // The text is neither an id nor any job's key.
    if (error instanceof ValidationError) return 404;
    throw error;
  }
}
