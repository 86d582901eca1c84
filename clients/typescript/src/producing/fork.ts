// Adds a job that runs another again from a step.

import { validateStored } from "../items/batch.js";
import { definitionOf } from "../items/definition.js";
import { refuseUnknown } from "../model/errors.js";
import type { JobRef } from "../model/job.js";
import { encode, withMember } from "../model/json.js";
import { checkFlag, checkLabel, jobPath, keyHeader, newEnqueueKey } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import type { Http, Request } from "../transport/http.js";
import { MAX_TRY_MS } from "../transport/transport.js";
import { KEY_OPTIONS, type KeyOptions, withJobId } from "./lookup.js";
import { refuseInStartingChild } from "./producer.js";

/** The options of `Client.fork`. */
export interface ForkOptions extends KeyOptions {
  /** The first step, spawn or wait that the fork runs itself, by its name in `Client.steps`. */
  fromStep: string;
  /**
   * By default the original's, which the inherited steps have used in any case. It passes no enqueue hook, and is
   * validated only if the job is given by a definition's `ref`.
   */
  payload?: unknown;
  /** Makes it safe to repeat the whole call. Without it, each call has a random key, which covers its own retries. */
  idempotencyKey?: string | undefined;
  /** Only find out what would run again. */
  dryRun?: boolean | undefined;
  /** Recorded in the audit log. */
  reason?: string | undefined;
}

/** A job that a fork has added. */
export interface Forked<Result = unknown, Signals = unknown, Events = unknown> extends JobRef<Result, Signals, Events> {
  /** False when the `idempotencyKey` has been used before. */
  readonly created: boolean;
  /** The steps and spawns whose work it does again, and the waits that need their signal again. */
  readonly repeats: string[];
}

/** What a dry run of a fork has found. */
export interface ForkPlan extends Pick<Forked, "repeats"> {
  readonly id: undefined;
  readonly created: false;
}

/** @internal */
export async function fork(http: Http, job: string | JobRef, options: ForkOptions): Promise<Forked | ForkPlan> {
  refuseUnknown(options, ["fromStep", "payload", "idempotencyKey", "dryRun", "reason", ...KEY_OPTIONS]);
  const { fromStep, payload, idempotencyKey, dryRun = false, reason } = options;
  const fields = { fromStep: checkLabel("fromStep", fromStep), dryRun: checkFlag("dryRun", dryRun), reason };
  if (!dryRun) refuseInStartingChild("fork");
  const keyed = { "idempotency-key": idempotencyKey === undefined ? newEnqueueKey() : keyHeader(idempotencyKey) };
  const json = payload === undefined ? undefined : encode("payload", payload);
  const stored = json && http.cipher.encryptPayload("payload", json);
  const body = stored ? withMember(fields, "payload", stored) : JSON.stringify(fields satisfies Wire<"ForkRequest">);
  const reply = await withJobId(http, job, options, async (id, ofQueue, scope) => {
    if (json) await validateStored(http.cipher, definitionOf(job), "payload", json);
    const headers = { ...keyed, ...ofQueue };
    // The server copies the job's input files meanwhile.
    const request: Request = { method: "POST", path: `${jobPath(id)}/fork`, headers, body, tryMs: MAX_TRY_MS };
    return http.send<Wire<"Forked">>(request, scope);
  });
  const { id, created, repeats } = reply.body;
  return id === undefined ? { id, created: false, repeats } : { id, created, repeats };
}
