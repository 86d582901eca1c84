// Sends files: the inputs of new items, and the results of a claim.

import { createHash, hash, randomUUID } from "node:crypto";
import type { CheckedItem } from "../items/items.js";
import type { Wire } from "../model/wire.js";
import type { Scope } from "../runtime/bounds.js";
import { type Query, type Request, type Send, withQuery } from "../transport/http.js";
import { chunksOf, measure, type MeasuredSource } from "./source.js";

// An upload that always breaks near its end keeps moving, and must still reach the call's timeout.
const MAX_PASSES = 5;

/**
 * Uploads the items' files, and puts their ids into the items. Nothing is sent unless all files are acceptable. The same
 * files get the same ids under one `callKey`, so that a repeated call adds its items with the same request.
 */
export async function uploadInputs(
  send: Send,
  queue: string,
  items: readonly CheckedItem[],
  scope: Scope,
  callKey?: string,
): Promise<void> {
  const measured: [CheckedItem, number, MeasuredSource][] = [];
  for (const [index, item] of items.entries()) {
    for (const source of item.files ?? []) {
      measured.push([item, index, await measure(source)]);
      advance(scope);
    }
  }
  for (const [{ fields }, index, source] of measured) {
    const sha256 = await digestOf(source, scope);
    const request = requestFor(`/queues/${queue}/uploads`, { sha256 }, source, scope);
    // With the digest in it, the chunks of an interrupted upload cannot be mixed with those of other content.
    const parts = JSON.stringify([callKey, index, source.name, sha256]);
    const headers = { "idempotency-key": callKey === undefined ? randomUUID() : hash("sha256", parts) };
    const { body } = await send<Wire<"Attachment">>({ ...request, headers }, scope);
    (fields.attachments ??= []).push(body.id);
    advance(scope);
  }
}

/** A repeat replaces the result of the first try, so this route takes no idempotency key. */
export async function uploadResult(
  send: Send,
  { id, robot, fence }: { id: string; robot: string; fence: number },
  source: MeasuredSource,
  scope: Scope,
): Promise<Wire<"Attachment">> {
  const query = { robot, fence, sha256: await digestOf(source, scope) };
  return (await send<Wire<"Attachment">>(requestFor(`/jobs/${id}/attachments`, query, source, scope), scope)).body;
}

async function digestOf(source: MeasuredSource, scope: Scope): Promise<string> {
  const hasher = createHash("sha256");
  for await (const chunk of chunksOf(source)) {
    hasher.update(chunk);
    advance(scope);
  }
  return hasher.digest("hex");
}

function requestFor(path: string, query: Query, source: MeasuredSource, scope: Scope): Request {
  let sentBytes = 0;
  async function* chunks() {
    for await (const chunk of chunksOf(source)) {
      yield chunk;
      sentBytes += chunk.length;
      if (sentBytes <= source.size * MAX_PASSES) advance(scope);
    }
  }
  return {
    method: "POST",
    path: withQuery(path, { name: source.name, ...query }),
    upload: { size: source.size, chunks },
  };
}

function advance(scope: Scope): void {
  scope.signal.throwIfAborted();
  scope.defaultTimer?.restart();
}
