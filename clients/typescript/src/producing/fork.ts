// Adds a job that runs another again from a step.

import { writeThrough } from "../hooks/enqueue-hooks.js";
import type { Hooks } from "../hooks/middleware.js";
import { prepare, validateStored } from "../items/batch.js";
import { definitionOf } from "../items/definition.js";
import { refuseUnknown } from "../model/errors.js";
import { type JobRef, toJob } from "../model/job.js";
import { decode, encode, withMember } from "../model/json.js";
import { checkFlag, checkLabel, jobPath, keyHeader, newEnqueueKey } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import { get, type Http, type Request } from "../transport/http.js";
import { MAX_TRY_MS } from "../transport/transport.js";
import { KEY_OPTIONS, type KeyOptions, withJobId } from "./lookup.js";
import { refuseInStartingChild } from "./producer.js";

/** The options of `Client.fork`. */
export interface ForkOptions extends KeyOptions {
  /** The first step, spawn or wait that the fork runs itself, by its name in `Client.steps`. */
  fromStep: string;
  /**
   * By default the original's, which the inherited steps have used in any case. A new one is validated only if the job
   * is given by a definition's `ref`.
   *
   * A new payload passes the enqueue hooks, with the original's queue, name and metadata. Only their change to the
   * payload is used. An inherited payload passes no hook, and neither does a dry run.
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
export async function fork(
  http: Http,
  hooks: Hooks["enqueue"],
  job: string | JobRef,
  options: ForkOptions,
): Promise<Forked | ForkPlan> {
  refuseUnknown(options, ["fromStep", "payload", "idempotencyKey", "dryRun", "reason", ...KEY_OPTIONS]);
  const { fromStep, payload, idempotencyKey, dryRun = false, reason } = options;
  const fields = { fromStep: checkLabel("fromStep", fromStep), dryRun: checkFlag("dryRun", dryRun), reason };
  if (!dryRun) refuseInStartingChild("fork");
  const keyed = { "idempotency-key": idempotencyKey === undefined ? newEnqueueKey() : keyHeader(idempotencyKey) };
  const json = payload === undefined ? undefined : encode("payload", payload);
  const { id, created, repeats } = await withJobId(http, job, options, async (id, ofQueue, scope) => {
    const post = async (stored?: string) => {
      const body = stored
        ? withMember(fields, "payload", stored)
        : JSON.stringify(fields satisfies Wire<"ForkRequest">);
      const headers = { ...keyed, ...ofQueue };
      // The server copies the job's input files meanwhile.
      const request: Request = { method: "POST", path: `${jobPath(id)}/fork`, headers, body, tryMs: MAX_TRY_MS };
      return (await http.send<Wire<"Forked">>(request, scope)).body;
    };
    if (!json) return post();
    await validateStored(http.cipher, definitionOf(job), "payload", json);
    if (dryRun || hooks.length === 0) return post(http.cipher.encryptPayload("payload", json));
    // A worker's hook may expect what these do to a payload, and they may choose by the job's queue and name.
    const original = await http.send<Wire<"Item">>({ ...get(jobPath(id)), headers: ofQueue }, scope);
    const { queue, name, metadata } = toJob(original.body, http.cipher);
    const batch = prepare(http.cipher, { queue }, [{ payload: decode(json), name, metadata }], 1, true);
    const [forked] = await writeThrough(hooks, batch, async ([item]) => [await post(item?.payload)] as const);
    return forked;
  });
  return id === undefined ? { id, created: false, repeats } : { id, created, repeats };
}
