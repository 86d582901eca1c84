// Lets a call take a job's key where it takes an id.

import { CALL_OPTIONS, type CallOptions, type Scope } from "./bounds.js";
import { definitionOf } from "./definition.js";
import { ApiError, ValidationError } from "./errors.js";
import { get, type Http } from "./http.js";
import { type JobRef, queueOf } from "./job.js";
import { idOf, isId, isLabel, jobPath, qualify } from "./names.js";
import type { Wire } from "./wire.js";

/**
 * For `result`, `signal` and `cancel`, which take a job's `key` as well as its id.
 *
 * Text that can be an id is tried as one first. If several jobs have the key, the call rejects with an `ApiError` that
 * lists them. {@link JobDefinition.ref} narrows the search to the jobs of a definition.
 */
export interface KeyOptions extends CallOptions {
  /**
   * Look for the key or the id only in this queue; by default that of the definition whose `ref` is given. With an id,
   * the token must be able to read the job.
   */
  queue?: string | undefined;
}

export const KEY_OPTIONS = ["queue", ...CALL_OPTIONS];

const isNotFound = (error: unknown): error is ApiError => error instanceof ApiError && error.status === 404;

/**
 * Calls `send` with the job's id, and again with another if the job turns out to be given by its key.
 * @internal
 */
export async function withJobId<T>(
  http: Http,
  job: string | JobRef,
  options: KeyOptions,
  scope: Scope,
  send: (id: string) => Promise<T>,
): Promise<T> {
  const definition = definitionOf(job);
  const queue = options.queue === undefined ? definition?.queue : qualify(options.queue);
  const key = typeof job === "string" ? job : definition && job.id;
  if (!isLabel(key)) {
    const refusal = queue && (await checkQueue(http, idOf(job), queue, scope));
    if (refusal) throw refusal;
    return send(idOf(job));
  }

  const lookUp = async (missing: Error) => {
    try {
      return (await http.send<Wire<"LookedUp">>(get("/lookup", { key, queue, name: definition?.name }), scope)).body.id;
    } catch (error) {
      // A server of release 0.4 answers the same, because it lacks the route.
      throw isNotFound(error) ? missing : error;
    }
  };
  if (!isId(key))
    return send(
      await lookUp(new ValidationError(`no job has the key ${JSON.stringify(key)}, and it is not a job's id`)),
    );
  const refusal = queue && (await checkQueue(http, key, queue, scope));
  if (refusal) return send(await lookUp(refusal));
  return send(key).catch(async (error: unknown) => {
    if (!isNotFound(error)) throw error;
    return send(await lookUp(error));
  });
}

/** Returns why the text is not known to be the id of a job in this queue. It may still be a key. */
async function checkQueue(http: Http, text: string, queue: string, scope: Scope): Promise<ApiError | undefined> {
  try {
    const actual = queueOf((await http.send<Wire<"Item">>(get(jobPath(text)), scope)).body);
    return actual === queue ? undefined : new ApiError(`${text} is in ${actual}, not in ${queue}`, 404, "not-found");
  } catch (error) {
    if (isNotFound(error)) return error;
    if (!(error instanceof ApiError) || error.status !== 403) throw error;
    const fix = `If it is an id, pass the id alone, because its job cannot be read: ${error.message}`;
    return new ApiError(`no job of ${queue} has the key ${text}. ${fix}`, error.status, error.code);
  }
}
