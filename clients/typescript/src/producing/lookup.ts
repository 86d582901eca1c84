// Lets a call take a job's key where it takes an id.

import { definitionOf } from "../items/definition.js";
import { ApiError, ValidationError } from "../model/errors.js";
import type { JobRef } from "../model/job.js";
import { bareNamesHeader, idOf, isId, isLabel, qualify } from "../model/names.js";
import type { Wire } from "../model/wire.js";
import { bounded, CALL_OPTIONS, type CallOptions, type Scope } from "../runtime/bounds.js";
import { get, type Http, type Request } from "../transport/http.js";

/**
 * For the calls, such as `result`, `signal` and `cancel`, that take a job's `key` as well as its id.
 *
 * Text that can be an id is tried as one first. If several jobs have the key, the call rejects with an `ApiError` that
 * lists them. {@link JobDefinition.ref} narrows the search to the jobs of a definition.
 */
export interface KeyOptions extends CallOptions {
  /** Look for the key or the id only in this queue; by default that of the definition whose `ref` is given. */
  queue?: string | undefined;
}

export const KEY_OPTIONS = ["queue", ...CALL_OPTIONS];

type SendById<T> = (id: string, headers: Request["headers"], scope: Scope) => Promise<T>;

const isNotFound = (error: unknown): error is ApiError => error instanceof ApiError && error.code === "not-found";

/**
 * Calls `send` with the job's id, and again with another if the job turns out to be given by its key. The
 * `headers` make the server refuse a job of another queue.
 * @internal
 */
export function withJobId<T>(http: Http, job: string | JobRef, options: KeyOptions, send: SendById<T>): Promise<T> {
  return bounded(options, http.timeoutMs, async (scope) => {
    const definition = definitionOf(job);
    const queue = options.queue === undefined ? definition?.queue : qualify(options.queue);
    const key = typeof job === "string" ? job : definition && job.id;
    const bareNames = bareNamesHeader(options.queue ?? definition?.givenQueue);
    const headers = queue === undefined ? undefined : { "acta-queue": queue, ...bareNames };
    if (!isLabel(key)) return send(idOf(job), headers, scope);

    const lookUp = async (missing: Error) => {
      try {
        const request = { ...get("/lookup", { key, queue, name: definition?.name }), headers: bareNames };
        return (await http.send<Wire<"LookedUp">>(request, scope)).body.id;
      } catch (error) {
        throw isNotFound(error) ? missing : error;
      }
    };
    if (!isId(key)) {
      const missing = new ValidationError(`no job has the key ${JSON.stringify(key)}, and it is not a job's id`);
      return send(await lookUp(missing), headers, scope);
    }
    return send(key, headers, scope).catch(async (error: unknown) => {
      if (!isNotFound(error)) throw error;
      return send(await lookUp(error), headers, scope);
    });
  });
}
